/** Finds decorated methods in all providers and controllers of the application. */
import { MetadataScanner, type DiscoveryService } from '@nestjs/core';
import { BootError, errorText, SidelaneError } from '../errors.js';

type Provider = ReturnType<DiscoveryService['getProviders']>[number];

export interface DecoratedMethod<T> {
  readonly provider: Provider;
  readonly method: string;
  /** Class and method name for error messages, such as `Reports.nightly`. */
  readonly name: string;
  readonly metadata: T;
}

type Method = (...parameters: never[]) => unknown;

interface DeclareOptions<T, Handler extends Method> {
  /** The key that the decorator passes to `setMethodMetadata`. */
  readonly key: symbol;
  /** The decorator's name for error messages, such as `@Schedule`. */
  readonly decorator: string;
  /** The error code to report if `declare` throws an error that is not a `SidelaneError`. */
  readonly code: string;
  /**
   * Registers one decorated method. `call` invokes the method on its provider instance. If `declare` throws, the error
   * is rethrown with the method's name added.
   */
  declare(metadata: T, call: Handler, name: string): void;
}

/** Calls `declare` for each decorated method. An invalid declaration throws a `BootError` that names the method. */
export function declareMethods<T, Handler extends Method>(
  discovery: DiscoveryService,
  { key, decorator, code, declare }: DeclareOptions<T, Handler>,
): void {
  for (const { provider, method, name, metadata } of decoratedMethods<T>(discovery, key)) {
    try {
      if (!provider.isDependencyTreeStatic()) throw new Error('its class is request-scoped, expected a singleton');
      if (provider.isTransient) throw new Error('its class is transient, expected a singleton');
      const instance = provider.instance as Record<string, Method>;
      declare(metadata, (async (...parameters) => instance[method]!(...parameters)) as Method as Handler, name);
    } catch (error) {
      const errorCode = error instanceof SidelaneError ? error.code : code;
      throw new BootError(errorCode, `${decorator} on ${name}: ${errorText(error)}`, decorator.slice(1), {
        cause: error,
      });
    }
  }
}

/**
 * Stores metadata by class and method name, not on the function, because another decorator may replace the function.
 */
export const setMethodMetadata = (prototype: object, method: string | symbol, key: symbol, metadata: unknown): void =>
  Reflect.defineMetadata(key, metadata, prototype, method);

export const getMethodMetadata = <T>(prototype: object, method: string | symbol, key: symbol): T | undefined =>
  Reflect.getOwnMetadata(key, prototype, method) as T | undefined;

/**
 * Returns all methods of providers and controllers that have metadata under `key`. An instance that is registered under
 * two injection tokens is scanned once. Two instances of one class are both scanned.
 */
export function decoratedMethods<T>(discovery: DiscoveryService, key: symbol): DecoratedMethod<T>[] {
  const scanner = new MetadataScanner();
  const seen = new Set<object>();
  return [...discovery.getProviders(), ...discovery.getControllers()].flatMap((provider) => {
    const prototype = prototypeOf(provider);
    const identity = (provider.instance as object | null) ?? provider;
    if (!prototype || seen.has(identity)) return [];
    seen.add(identity);
    return scanner.getAllMethodNames(prototype).flatMap((method) => {
      const metadata = getMethodMetadata<T>(ownerOf(prototype, method), method, key);
      return metadata ? [{ provider, method, name: `${prototype.constructor.name}.${method}`, metadata }] : [];
    });
  });
}

/** Returns the prototype that defines the method. An overriding method does not inherit the decorator. */
function ownerOf(prototype: object, method: string): object {
  const parent = Object.getPrototypeOf(prototype) as object | null;
  return Object.hasOwn(prototype, method) || parent === null ? prototype : ownerOf(parent, method);
}

/**
 * Returns the prototype that holds a provider's methods. Factory and value providers have no class, so the instance is
 * tried first. Request-scoped providers have no instance yet, so the class is the fallback.
 */
function prototypeOf({ instance, metatype, inject }: Provider): object | undefined {
  if (instance !== null && typeof instance === 'object') return Object.getPrototypeOf(instance) as object | undefined;
  return !inject && typeof metatype === 'function' ? (metatype.prototype as object | undefined) : undefined;
}
