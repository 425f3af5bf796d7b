// The options of queues, groups and tenants. One table of options yields a form, a request and a command's flags.
import type {Cli} from '../cli';
import {durationText, parseDuration, parseNumber} from '../parse';
import type {Field, Values} from '../ui/dialog';

export interface Option<T> extends Omit<Field, 'value'> {
  /** The value as the field and the flag write it. `name` is the flag. */
  get: (from: T) => string;
  set: (into: T, text: string) => void;
  /** A change can remove messages. */
  destroys?: boolean;
}

type Keys<T, V> = {[K in keyof T]-?: NonNullable<T[K]> extends V ? K : never}[keyof T];
type Extra = Pick<Option<unknown>, 'hint' | 'rare' | 'destroys'>;

/** Returns the makers of options for the fields of T. */
export function optionsOf<T>() {
  const kind = <V>(format: (value: V) => string, parse: (label: string, text: string, name: string) => V) =>
    (key: Keys<T, V>, name: string, label: string, extra?: Extra): Option<T> => ({
      name, label, ...extra,
      get: from => format(from[key] as V),
      set: (into, text) => {
        into[key] = parse(label, text, name) as T[typeof key];
      },
    });
  const count = (value?: bigint | number) => String(value ?? 0);
  return {
    duration: kind<bigint>(durationText, parseDuration),
    uint64: kind<bigint>(count, parseNumber),
    uint32: kind<number>(count, (label, text, name) => Number(parseNumber(label, text, name, 32))),
    text: kind<string>(String, (_, text) => text.trim()),
    /** The choices stand in the order of the enum's numbers. */
    choice: (key: Keys<T, number>, name: string, label: string, choices: string[], extra?: Extra): Option<T> => ({
      ...kind<number>(n => choices[n] ?? '', (_, text) => choices.indexOf(text))(key, name, label, extra), choices,
    }),
  };
}

/** A zero, which stands for the default or for no limit, is shown as an empty field. */
export function fieldsOf<T>(options: Option<T>[], from: T): Field[] {
  return options.map(o => ({...o, value: o.get(from).replace(/^0$/, '')}));
}

/** Writes the fields' values into a message, and returns the flags of those that differ from what was there. */
export function apply<T>(options: Option<T>[], into: T, value: Values): {flags: Cli['flags']; destroys: boolean} {
  const changed = options.filter(o => {
    const before = o.get(into);
    o.set(into, value(o.name));
    return o.get(into) !== before;
  });
  return {flags: Object.fromEntries(changed.map(o => [o.name, o.get(into)])), destroys: changed.some(o => o.destroys)};
}
