import {type ComponentChildren, Fragment} from 'preact';
import {useState} from 'preact/hooks';

import {num} from '../format';
import {changed} from '../route';
import {Unit} from './parts';

export interface Column<R> {
  title: ComponentChildren;
  cell: (row: R) => ComponentChildren;
  /** n: a number; minor: left out on a narrow screen; clip: one line; and any class of the style sheet. */
  class?: string;
  /** Makes the title a link that sorts. */
  sort?: {href: string; order?: 'ascending' | 'descending'};
}

interface Props<R> {
  label: string;
  /** The first column names the row. */
  columns: (Column<R> | false)[];
  rows: R[];
  id: (row: R) => string | number | bigint;
  selected?: R;
  /** Draws a further row under the selected one. */
  detail?: (row: R) => ComponentChildren;
  /** What is said in place of a table without rows. */
  empty?: ComponentChildren;
  class?: string;
}

/** The arrow keys move between the rows' first controls. */
function moveFocus(e: KeyboardEvent): void {
  const row = e.target instanceof Element ? e.target.closest('tbody tr') : null;
  const next = {ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling}[e.key];
  const control = next?.querySelector<HTMLElement>('a, button');
  if (!control) return;
  e.preventDefault();
  control.focus();
}

export function Table<R>({label, columns: all, rows, id, selected, detail, empty, class: name}: Props<R>) {
  if (rows.length === 0) return <p class="empty">{empty}</p>;
  const columns = all.filter(c => c !== false);
  return <div class="scroll" tabIndex={0} role="group" aria-label={label}>
    <table class={name} aria-label={label} onKeyDown={moveFocus}>
      <thead><tr>{columns.map(c =>
        <th scope="col" class={c.class} aria-sort={c.sort?.order}>
          {c.sort ? <a href={c.sort.href}>{c.title}</a> : c.title}
        </th>)}
      </tr></thead>
      <tbody>{rows.map(row => <Fragment key={String(id(row))}>
        <tr class={row === selected ? 'selected' : undefined}>
          {columns.map((c, i) => i === 0
            ? <th scope="row" class={c.class}>{c.cell(row)}</th>
            : <td class={c.class}>{c.cell(row)}</td>)}
        </tr>
        {row === selected && detail && <tr class="opened"><td colSpan={columns.length}>{detail(row)}</td></tr>}
      </Fragment>)}</tbody>
    </table>
  </div>;
}

/** The button in a row's first cell that selects the row. */
export function RowButton(p: {pressed: boolean; onClick: () => void; children: ComponentChildren}) {
  return <button type="button" class="row" aria-pressed={p.pressed} onClick={p.onClick}>{p.children}</button>;
}

/** The way through a list whose pages follow each other by cursors. */
export interface Cursors<C> {
  at?: C;
  back?: () => void;
  go: (next: C) => void;
}

export function useCursors<C>(): Cursors<C> {
  const [trail, setTrail] = useState<C[]>([]);
  return {
    at: trail.at(-1),
    back: trail.length > 0 ? () => setTrail(trail.slice(0, -1)) : undefined,
    go: next => setTrail([...trail, next]),
  };
}

export function Pager({back, next, children}: {back?: () => void; next?: () => void; children?: ComponentChildren}) {
  if (!back && !next) return null;
  return <div class="acts pager">
    <button type="button" disabled={!back} onClick={back}>Previous</button>
    <button type="button" disabled={!next} onClick={next}>Next</button>
    {children}
  </div>;
}

/** A pager for a list whose page is in the address. */
export function Pages({page, items, size}: {page: number; items: number; size: number}) {
  const pages = Math.max(1, Math.ceil(items / size));
  const to = (n: number) => () => {
    location.hash = changed({page: n > 1 ? String(n) : ''});
    scrollTo(0, 0);
  };
  return <Pager back={page > 1 ? to(Math.min(page - 1, pages)) : undefined}
    next={page < pages ? to(page + 1) : undefined}>
    <Unit>Page {num(page)} of {num(pages)}</Unit>
  </Pager>;
}
