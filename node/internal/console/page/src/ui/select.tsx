// Rows that the user can tick.
import {useState} from 'preact/hooks';

import {messageId} from './message';
import type {Column} from './table';

interface Addressed {
  address: bigint;
  partition: number;
}

export interface Selection<M> {
  rows: M[];
  /** Only rows that are shown count, so that no act hits a message that the user does not see. */
  ticked: M[];
  tick: (rows: M[], on: boolean) => void;
  clear: () => void;
}

export function useSelection<M extends Addressed>(rows: M[]): Selection<M> {
  const [ids, setIds] = useState<string[]>([]);
  const ticked = rows.filter(m => ids.includes(messageId(m)));
  const tick = (some: M[], on: boolean) => {
    const changed = some.map(messageId);
    setIds(old => [...old.filter(id => !changed.includes(id)), ...on ? changed : []]);
  };
  return {rows, ticked, tick, clear: () => setIds([])};
}

/** Puts a checkbox before the cells of a table's first column. The box in the title ticks all rows. */
export function selectColumn<M extends Addressed>({rows, ticked, tick}: Selection<M>, first: Column<M>): Column<M> {
  const box = (label: string, some: M[]) => <input type="checkbox" class="tick" aria-label={label}
    checked={some.every(m => ticked.includes(m))} onInput={e => tick(some, e.currentTarget.checked)}/>;
  return {
    ...first, title: <span class="ticks">{box('Select all rows', rows)}{first.title}</span>,
    cell: m => <span class="ticks">
      {box(`Select message ${m.address} of partition ${m.partition}`, [m])}{first.cell(m)}
    </span>,
  };
}

/** The addresses of messages by partition. */
export function byPartition(messages: Addressed[]): [partition: number, addresses: bigint[]][] {
  const partitions = [...new Set(messages.map(m => m.partition))];
  return partitions.map(p => [p, messages.filter(m => m.partition === p).map(m => m.address)]);
}
