/** Checks that the reference pages list every export, engine option, event, admin route and CLI command. */
import { describe, expect, it } from '@jest/globals';
import { RequestMethod, type Type } from '@nestjs/common';
import { readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { JobsAdminModule } from '../../src/admin/jobs_admin.module.js';
import { COMMANDS } from '../../src/cli/api/command_definitions.js';
import { USAGE } from '../../src/cli/arguments.js';
import { JOBS_DEFAULTS } from '../../src/jobs/jobs.options.js';

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');
const captures = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map((match) => match[1]!);

/**
 * Returns the inline code of a Markdown text. Ignores code blocks, because a name in an example does not count as
 * documented.
 */
const inlineCode = (markdown: string): string[] => captures(markdown.replace(/^```.*?^```/gms, ''), /`([^`]+)`/g);

/** Returns the identifier that each piece of inline code starts with: `JobTarget` for `@JobTarget(target)`. */
const identifiers = (markdown: string): string[] => inlineCode(markdown).flatMap((code) => captures(code, /^@?(\w+)/g));

/** Returns the inline code in the first column of all tables. */
const tableKeys = (markdown: string): string[] => captures(markdown, /^\|([^|]*)\|/gm).flatMap(inlineCode);

function section(markdown: string, heading: string): string {
  return markdown.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
}

function expectDocumented(names: readonly string[], documented: readonly string[]): void {
  expect(names).not.toEqual([]);
  expect(names.filter((name) => !documented.includes(name))).toEqual([]);
}

function routesOf(controller: Type): string[] {
  const prefix = Reflect.getMetadata('path', controller) as string;
  return Object.values(Object.getOwnPropertyDescriptors(controller.prototype)).flatMap(({ value }) => {
    const handler: unknown = value;
    if (typeof handler !== 'function' || !Reflect.hasMetadata('method', handler)) return [];
    const method = RequestMethod[Reflect.getMetadata('method', handler) as RequestMethod];
    const path = posix.join('/', prefix, Reflect.getMetadata('path', handler) as string);
    return [`${method} ${path.replace(/\/$/, '')}`];
  });
}

describe('docs/api.md', () => {
  const page = read('docs/api.md');
  const namesInUpgrading = identifiers(read('docs/upgrading.md'));
  // The API report includes type-only exports. test/compat/public_signatures_unchanged.spec.ts checks that it is up to
  // date.
  const report = read('test/compat/api-report.md');

  it('lists every export of every entry point', () => {
    expectDocumented(captures(report, /^- `(\w+)`$/gm), identifiers(page));
  });

  it('lists every deprecated export, unless docs/upgrading.md does', () => {
    expectDocumented(captures(report, /^- `(\w+)` \(deprecated\)$/gm), [...identifiers(page), ...namesInUpgrading]);
  });

  it('lists every option in JOBS_DEFAULTS', () => {
    const options = Object.entries(JOBS_DEFAULTS).flatMap(([name, value]) => {
      const isGroup = typeof value === 'object' && name !== 'context';
      return isGroup ? Object.keys(value as object).map((option) => `${name}.${option}`) : [name];
    });
    expectDocumented(options, tableKeys(section(page, '`JobsModule.forRoot()`')));
  });

  it('lists every event type, except deprecated ones that docs/upgrading.md lists', () => {
    const source = read('src/jobs/jobs.events.ts');
    const deprecated = captures(source, /@deprecated.*?\btype: '(\w+)'/gs);
    expectDocumented(captures(source, /\btype: '(\w+)'/g), [
      ...tableKeys(section(page, 'Events')),
      ...deprecated.filter((type) => namesInUpgrading.includes(type)),
    ]);
  });
});

it('docs/admin-api.md lists every admin route, and no other', () => {
  const controllers = Reflect.getMetadata('controllers', JobsAdminModule) as Type[];
  const documented = tableKeys(read('docs/admin-api.md')).filter((key) => /^[A-Z]+ \//.test(key));
  expect(documented.sort()).toEqual(controllers.flatMap(routesOf).sort());
});

it('docs/cli.md lists every command and subcommand', () => {
  const documented = tableKeys(read('docs/cli.md'));
  const subcommands = Object.entries(COMMANDS).flatMap(([topic, commands]) =>
    commands.map(({ usage }) => `${topic} ${usage}`.trim()),
  );
  expectDocumented(captures(USAGE, /^ {2}([a-z][\w-]*) {2}/gm), documented);
  expectDocumented(subcommands, documented);
});
