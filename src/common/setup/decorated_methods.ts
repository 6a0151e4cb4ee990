/** Finds methods by the metadata that a decorator left on them, in all providers and controllers of the application. */
import { MetadataScanner, type DiscoveryService } from '@nestjs/core';
import { BootError, errorText, SidelaneError } from '../errors.js';

type Provider = ReturnType<DiscoveryService['getProviders']>[number];

export interface DecoratedMethod<T> {
  readonly provider: Provider;
  readonly method: string;
  /** `Reports.nightly`, for messages. */
  readonly name: string;
  readonly metadata: T;
}

type Method = (...parameters: never[]) => unknown;

interface Declaring<T, Handler extends Method> {
  /** Of what the decorator leaves (`leaveOn`). */
  readonly key: symbol;
  /** The decorator as its user writes it: `@Schedule`. */
  readonly decorator: string;
  /** Of the errors that have no code of their own. */
  readonly code: string;
  /** `call` calls the method on its instance. Whatever this throws names the method in the end. */
  declare(metadata: T, call: Handler, name: string): void;
}

/** Declares what decorated methods stand for. What cannot work fails the boot, with the names of class and method. */
export function declareMethods<T, Handler extends Method>(
  discovery: DiscoveryService,
  { key, decorator, code, declare }: Declaring<T, Handler>,
): void {
  for (const { provider, method, name, metadata } of decoratedMethods<T>(discovery, key)) {
    try {
      if (!provider.isDependencyTreeStatic()) throw new Error('its class is request-scoped, expected a singleton');
      if (provider.isTransient) throw new Error('its class is transient, expected a singleton');
      const instance = provider.instance as Record<string, Method>;
      declare(metadata, (async (...parameters) => instance[method]!(...parameters)) as Method as Handler, name);
    } catch (error) {
      const known = error instanceof SidelaneError ? error.code : code;
      throw new BootError(known, `${decorator} on ${name}: ${errorText(error)}`, decorator.slice(1), { cause: error });
    }
  }
}

/** On the class and the method's name: a decorator above ours may put another function in the method's place. */
export const leaveOn = (prototype: object, method: string | symbol, key: symbol, metadata: unknown): void =>
  Reflect.defineMetadata(key, metadata, prototype, method);

export const leftOn = <T>(prototype: object, method: string | symbol, key: symbol): T | undefined =>
  Reflect.getOwnMetadata(key, prototype, method) as T | undefined;

/** One instance under two tokens is looked at once, two instances of a class are two. */
export function decoratedMethods<T>(discovery: DiscoveryService, key: symbol): DecoratedMethod<T>[] {
  const scanner = new MetadataScanner();
  const seen = new Set<object>();
  return [...discovery.getProviders(), ...discovery.getControllers()].flatMap((provider) => {
    const prototype = prototypeOf(provider);
    const identity = (provider.instance as object | null) ?? provider;
    if (!prototype || seen.has(identity)) return [];
    seen.add(identity);
    return scanner.getAllMethodNames(prototype).flatMap((method) => {
      const metadata = leftOn<T>(ownerOf(prototype, method), method, key);
      return metadata ? [{ provider, method, name: `${prototype.constructor.name}.${method}`, metadata }] : [];
    });
  });
}

/** The class that the method comes from: one that overrides it has to say itself what it stands for. */
function ownerOf(prototype: object, method: string): object {
  const above = Object.getPrototypeOf(prototype) as object | null;
  return Object.hasOwn(prototype, method) || above === null ? prototype : ownerOf(above, method);
}

/** Factories and values have no class of their own; a request-scoped provider has no instance yet. */
function prototypeOf({ instance, metatype, inject }: Provider): object | undefined {
  if (instance !== null && typeof instance === 'object') return Object.getPrototypeOf(instance) as object | undefined;
  return !inject && typeof metatype === 'function' ? (metatype.prototype as object | undefined) : undefined;
}
