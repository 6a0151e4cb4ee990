/** What a list is narrowed by: a field for more, and a chip for each that is on. */
import { useId, useState, type FormEvent, type ReactNode } from 'react';
import { Icon } from './icon.js';

export interface Chip {
  name: string;
  value: string | undefined;
  /** The address without it. */
  without: string;
}

interface FiltersProps {
  chips: readonly Chip[];
  placeholder: string;
  /** Offered while somebody types. */
  known: readonly string[];
  /** The text stays in the field until it is done. */
  narrow(text: string): void | Promise<void>;
  children?: ReactNode;
}

export function Filters({ chips, placeholder, known, narrow, children }: FiltersProps): ReactNode {
  const [text, type] = useState('');
  const list = useId();
  const submit = async (event: FormEvent): Promise<void> => {
    event.preventDefault();
    if (text.trim() !== '') await narrow(text.trim());
    type((now) => (now === text ? '' : now)); // somebody may have typed the next one
  };
  return (
    <form className="filters" onSubmit={(event) => void submit(event)}>
      {chips.map(
        ({ name, value, without }) =>
          value && (
            <a key={name} className="chip" href={without} title="Take this filter away">
              <span>{name}</span> <b>{value}</b>
              <Icon name="close" label="Remove this filter" />
            </a>
          ),
      )}
      <input
        value={text}
        onChange={({ target }) => type(target.value)}
        aria-label="Narrow the list"
        placeholder={placeholder}
        autoComplete="off"
        list={list}
      />
      <datalist id={list}>
        {known.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      {children}
    </form>
  );
}
