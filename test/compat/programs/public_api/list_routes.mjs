// Collects the routes, parameters and response fields of an OpenAPI document.
import { demands, fact } from './collected_api.mjs';

export function readOpenApi(document) {
  const named = new Set();
  /** Calls `each(path, schema, required)` for every field. */
  function walk(schema, path, each, required = true, above = []) {
    if (!schema || above.includes(schema.$ref ?? 0)) return;
    if (schema.$ref)
      return walk(document.components.schemas[schema.$ref.split('/').at(-1)], path, each, required, [
        ...above,
        schema.$ref,
      ]);
    for (const inner of schema.allOf ?? schema.oneOf ?? schema.anyOf ?? []) walk(inner, path, each, required, above);
    if (path) each(path, schema, required);
    walk(schema.items, `${path}[]`, each, false, above);
    for (const [name, inner] of Object.entries(schema.properties ?? {}))
      walk(inner, path ? `${path}.${name}` : name, each, required && !!schema.required?.includes(name), above);
  }
  for (const [path, methods] of Object.entries(document.paths))
    for (const [method, operation] of Object.entries(methods)) {
      const route = `${method.toUpperCase()} ${path.replace(/\{\w+\}/g, '{}')}`;
      fact('routes', route);
      named.clear();
      const input = (place) => (name, schema, required) => {
        if (schema.type) fact('parameters', `${route} ${place} ${name}: ${schema.type}`);
        for (const value of schema.enum ?? []) fact('parameters', `${route} ${place} ${name} takes ${value}`);
        if ('default' in schema)
          fact('parameters', `${route} ${place} ${name} defaults to ${JSON.stringify(schema.default)}`);
        if (required) named.add(`${place} ${name}`);
      };
      for (const each of operation.parameters ?? [])
        if (each.in !== 'path') walk(each.schema, each.name, input(each.in), !!each.required);
      walk(operation.requestBody?.content?.['application/json']?.schema, '', input('body'));
      demands[route] = [...named];
      for (const [status, answer] of Object.entries(operation.responses))
        if (status.startsWith('2')) {
          fact('answers', `${route} ${status}`);
          walk(
            answer.content?.['application/json']?.schema,
            '',
            (name, { type }) => type && type !== 'object' && fact('answers', `${route} ${name}: ${type}`),
          );
        }
    }
}
