/** Pretty-prints JSON. Property names have a muted colour, and redacted values are highlighted. */
import type { ReactNode } from 'react';

const SECRET = '[redacted]';

export function Json({ value, depth = 0 }: { value: unknown; depth?: number }): ReactNode {
  if (value === SECRET) return <i className="masked">redacted</i>;
  if (typeof value !== 'object' || value === null) return <b>{JSON.stringify(value) ?? 'none'}</b>;
  const isList = Array.isArray(value);
  const [open, close] = isList ? '[]' : '{}';
  const items = Object.entries(value);
  if (items.length === 0) return `${open}${close}`;
  const pad = '  '.repeat(depth + 1);
  return (
    <>
      {open}
      {'\n'}
      {items.map(([name, item], i) => (
        <span key={name}>
          {pad}
          {isList ? '' : `${name}: `}
          <Json value={item} depth={depth + 1} />
          {i < items.length - 1 ? ',\n' : '\n'}
        </span>
      ))}
      {'  '.repeat(depth)}
      {close}
    </>
  );
}
