/** Filter bar of a list: an input for adding a filter, and a removable chip for each active filter. */
import { useId, useState, type FormEvent, type ReactNode } from 'react';
import { Icon } from './icon.js';

export interface Chip {
  name: string;
  value: string | undefined;
  /** URL of the list without this filter. */
  without: string;
}

interface FiltersProps {
  chips: readonly Chip[];
  placeholder: string;
  /** Autocomplete suggestions. */
  suggestions: readonly string[];
  /** Applies the typed filter. The input is cleared when this completes. */
  applyFilter(text: string): void | Promise<void>;
  children?: ReactNode;
}

export function Filters({ chips, placeholder, suggestions, applyFilter, children }: FiltersProps): ReactNode {
  const [text, setText] = useState('');
  const list = useId();
  const submit = async (event: FormEvent): Promise<void> => {
    event.preventDefault();
    if (text.trim() !== '') await applyFilter(text.trim());
    setText((current) => (current === text ? '' : current)); // keep any text that the user typed in the meantime
  };
  return (
    <form className="filters" onSubmit={(event) => void submit(event)}>
      {chips.map(
        ({ name, value, without }) =>
          value && (
            <a key={name} className="chip" href={without} title="Remove this filter">
              <span>{name}</span> <b>{value}</b>
              <Icon name="close" label="Remove this filter" />
            </a>
          ),
      )}
      <input
        value={text}
        onChange={({ target }) => setText(target.value)}
        aria-label="Filter the list"
        placeholder={placeholder}
        autoComplete="off"
        list={list}
      />
      <datalist id={list}>
        {suggestions.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      {children}
    </form>
  );
}
