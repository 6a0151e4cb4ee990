/**
 * Evaluates the alert rules in docs/alerts.yml against synthetic time series, like Prometheus with one sample per
 * minute. Supports only the PromQL that those rules use, and throws on other syntax.
 */
import { readFileSync } from 'node:fs';

type Labels = Readonly<Record<string, string>>;

export interface Series {
  readonly name: string;
  readonly labels: Labels;
  /** Returns the sample at time `ms`, or `undefined` if there is none. */
  at(ms: number): number | undefined;
}

interface Value {
  readonly labels: Labels;
  readonly value: number;
}
type Query = (ms: number) => Value[];

const MINUTE_MS = 60_000;
const UNITS: Readonly<Record<string, number>> = { m: MINUTE_MS, h: 60 * MINUTE_MS, d: 24 * 60 * MINUTE_MS };
const parseDuration = (duration: string): number => Number.parseInt(duration) * UNITS[duration.at(-1)!]!;

/** Returns the names of the alerts that fire at time `ms`, meaning that their condition held for the `for` duration. */
export function firingAlerts(series: readonly Series[], ms: number): string[] {
  const yaml = readFileSync(new URL('../../docs/alerts.yml', import.meta.url), 'utf8').replaceAll(/^ *#.*\n/gm, '');
  const rules = [...yaml.matchAll(/- alert: (\w+)\n +expr: (?:>-\n)?([^]+?)\n(?: +for: (\w+)\n)? +labels:/g)];
  if (rules.length !== yaml.split('- alert:').length - 1) throw new Error('cannot parse every rule in docs/alerts.yml');
  return rules.flatMap(([, name, expr, forDuration = '0m']) => {
    const query = new Parser(expr!, series).parse();
    const times = Array.from(
      { length: parseDuration(forDuration) / MINUTE_MS + 1 },
      (_, minutes) => ms - minutes * MINUTE_MS,
    );
    const sustained = query(ms).filter((now) =>
      times.every((time) => query(time).some((then) => hasSameLabels(now, then))),
    );
    return sustained.length > 0 ? [name!] : [];
  });
}

const keyOf = (labels: Labels, by = Object.keys(labels).sort()): string =>
  by.map((label) => `${label}=${labels[label] ?? ''}`).join();
const hasSameLabels = (a: Value, b: Value): boolean => keyOf(a.labels) === keyOf(b.labels);

const RANGE_FUNCTIONS: Readonly<Record<string, (values: readonly number[], ms: number) => number>> = {
  max_over_time: (values) => Math.max(...values),
  increase: (values) => values.at(-1)! - values[0]!,
  rate: (values, ms) => ((values.at(-1)! - values[0]!) / ms) * 1_000,
};
const AGGREGATIONS: Readonly<Record<string, (values: readonly number[]) => number>> = {
  max: (values) => Math.max(...values),
  sum: (values) => values.reduce((all, value) => all + value, 0),
};
const COMPARE: Readonly<Record<string, (a: number, b: number) => boolean>> = {
  '>': (a, b) => a > b,
  '>=': (a, b) => a >= b,
  '==': (a, b) => a === b,
};

class Parser {
  private readonly tokens: string[];

  constructor(
    expr: string,
    private readonly series: readonly Series[],
  ) {
    this.tokens = expr.match(/"[^"]*"|\w+|=~|[>=]=|[^\s\w]/g) ?? [];
  }

  parse(): Query {
    const query = this.parseOr();
    if (this.tokens.length > 0) throw new Error(`unsupported PromQL: ${this.tokens.join(' ')}`);
    return query;
  }

  private parseOr(): Query {
    const left = this.parseAndUnless();
    if (!this.accept('or')) return left;
    const right = this.parseOr();
    return (ms) => {
      const first = left(ms);
      return [...first, ...right(ms).filter((value) => !first.some((each) => hasSameLabels(each, value)))];
    };
  }

  private parseAndUnless(): Query {
    let left = this.parseComparison();
    for (let word = this.tokens[0]; word === 'and' || word === 'unless'; word = this.tokens[0]) {
      this.tokens.shift();
      const on = this.accept('on') ? this.parseLabelNames() : undefined;
      const [before, right, wanted] = [left, this.parseComparison(), word === 'and'];
      left = (ms) => {
        const keys = new Set(right(ms).map(({ labels }) => keyOf(labels, on)));
        return before(ms).filter(({ labels }) => keys.has(keyOf(labels, on)) === wanted);
      };
    }
    return left;
  }

  private parseComparison(): Query {
    const query = this.parseTerm();
    const compare = COMPARE[this.tokens[0]!];
    if (!compare) return query;
    this.tokens.shift();
    const limit = Number(this.tokens.shift());
    return (ms) => query(ms).filter(({ value }) => compare(value, limit));
  }

  private parseTerm(): Query {
    const word = this.tokens.shift()!;
    const [rangeFunction, aggregation] = [RANGE_FUNCTIONS[word], AGGREGATIONS[word]];
    if (rangeFunction) {
      this.consume('(');
      const found = this.parseSelector(this.tokens.shift()!);
      this.consume('[');
      const window = parseDuration(this.tokens.shift()!);
      this.consume(']');
      this.consume(')');
      return (ms) =>
        found.flatMap(({ labels, at }) => {
          const times = Array.from(
            { length: window / MINUTE_MS },
            (_, minutes) => ms - window + (minutes + 1) * MINUTE_MS,
          );
          const values = times.map(at).filter((value) => value !== undefined);
          return values.length > 0 ? [{ labels, value: rangeFunction(values, window) }] : [];
        });
    }
    if (aggregation) {
      const by = this.accept('by') ? this.parseLabelNames() : [];
      this.consume('(');
      const inner = this.parseOr();
      this.consume(')');
      return (ms) => {
        const groups = new Map<string, Value[]>();
        for (const each of inner(ms)) {
          const key = keyOf(each.labels, by);
          groups.set(key, [...(groups.get(key) ?? []), each]);
        }
        return [...groups.values()].map((group) => ({
          labels: Object.fromEntries(by.map((label) => [label, group[0]!.labels[label] ?? ''])),
          value: aggregation(group.map(({ value }) => value)),
        }));
      };
    }
    const found = this.parseSelector(word);
    return (ms) =>
      found.flatMap(({ labels, at }) => {
        const value = at(ms);
        return value === undefined ? [] : [{ labels, value }];
      });
  }

  private parseSelector(name: string): Series[] {
    let found = this.series.filter((each) => each.name === name);
    if (!this.accept('{')) return found;
    while (!this.accept('}')) {
      const [label, operator, quoted] = this.tokens.splice(0, 3);
      const text = quoted!.slice(1, -1);
      const wanted = operator === '=~' ? new RegExp(`^(?:${text})$`) : { test: (value: string) => value === text };
      found = found.filter(({ labels }) => wanted.test(labels[label!] ?? ''));
      this.accept(',');
    }
    return found;
  }

  private parseLabelNames(): string[] {
    this.consume('(');
    const names: string[] = [];
    for (; !this.accept(')'); this.accept(',')) names.push(this.tokens.shift()!);
    return names;
  }

  private accept(token: string): boolean {
    if (this.tokens[0] !== token) return false;
    this.tokens.shift();
    return true;
  }

  private consume(token: string): void {
    if (!this.accept(token)) throw new Error(`unsupported PromQL: ${this.tokens.join(' ')}`);
  }
}
