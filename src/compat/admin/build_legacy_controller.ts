/**
 * Builds a legacy admin controller from a current controller. The legacy controller has the same guards and validation,
 * but converts its responses to the format of an older release.
 */
import { Controller, Inject, type Type } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { ApiOkResponse } from '@nestjs/swagger';
import type * as Api from '../../admin/contract/index.js';

export interface ResponseAdapter<Current> {
  /** The DTO class of the converted response, for the OpenAPI document. */
  readonly type: Type | [Type];
  readonly convert: (current: Current, modules: ModuleRef) => unknown;
}

/** The methods to serve. Methods that are not listed get no route. */
type Routes<Base> = {
  [Name in keyof Base]?: Base[Name] extends (...args: never[]) => Promise<infer Current>
    ? ResponseAdapter<Current> | 'unchanged'
    : never;
};

type Handler = (this: { modules: ModuleRef }, ...args: unknown[]) => Promise<unknown>;

/** Turns `{ data, total }` into a plain array. */
export function arrayOf<Item>({ type, convert }: ResponseAdapter<Item>): ResponseAdapter<Api.List<Item>> {
  return { type: [type as Type], convert: ({ data }, modules) => data.map((item) => convert(item, modules)) };
}

export function adaptController<Base extends object>(
  base: Type<Base>,
  routes: Routes<Base>,
  renamed?: { readonly name: string; readonly path: string },
): Type {
  class Adapted extends (base as Type) {
    @Inject(ModuleRef) readonly modules: ModuleRef;
  }
  // Set the class name, because Swagger builds OpenAPI operation ids from the class name and the method name.
  Object.defineProperty(Adapted, 'name', { value: renamed?.name ?? base.name });
  if (renamed) Controller({ path: renamed.path, version: '1' })(Adapted);
  const handlers = base.prototype as Record<string, Handler>;
  for (const name of Object.getOwnPropertyNames(handlers)) {
    const isMethod = name !== 'constructor' && Object.getOwnPropertyDescriptor(handlers, name)?.value !== undefined;
    const route = routes[name as keyof Base] as ResponseAdapter<unknown> | 'unchanged' | undefined;
    if (!isMethod || route === 'unchanged') continue;
    Object.defineProperty(Adapted.prototype, name, { value: route && adaptHandler(handlers[name]!, route) });
  }
  return Adapted;
}

function adaptHandler(current: Handler, { type, convert }: ResponseAdapter<unknown>): Handler {
  const adapted: Handler = async function (...args) {
    return convert(await current.apply(this, args), this.modules);
  };
  Object.defineProperty(adapted, 'name', { value: current.name });
  for (const key of Reflect.getMetadataKeys(current))
    Reflect.defineMetadata(key, Reflect.getMetadata(key, current), adapted);
  ApiOkResponse({ type, example: undefined })({}, current.name, { value: adapted });
  return adapted;
}
