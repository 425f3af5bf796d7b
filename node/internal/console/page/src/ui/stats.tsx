// The words for a queue's state and figures.
import type {ComponentChildren} from 'preact';

import {QueueState, type QueueStats} from '../../gen/tierq/v1/monitor_pb';
import {age, num, plural, short} from '../format';
import {listHref} from '../route';
import {Bad, Unit, Unknown, Warn} from './parts';

export function State({state, copies, cold}: {state: QueueState; copies: number; cold: boolean}) {
  return <><Copies state={state} copies={copies}/>{cold && <Unit>cold</Unit>}</>;
}

function Copies({state, copies}: {state: QueueState; copies: number}) {
  switch (state) {
    case QueueState.HEALTHY: return <>{copies > 0 ? plural(copies, 'disk') : 'available'}</>;
    case QueueState.ONE_DISK: return <Warn>one disk</Warn>;
    case QueueState.READ_ONLY: return <Bad>read-only</Bad>;
    case QueueState.STOPPED: return <Bad>unavailable</Bad>;
    default: return <Unknown/>;
  }
}

/** A zero stays blank, so that the figures that matter stand out. An absent figure says so. */
function figure<T extends number | bigint>(value: T | undefined, format: (value: T) => string): ComponentChildren {
  return value === undefined ? <Unknown/> : value ? format(value) : '';
}

export const count = (value?: number | bigint): ComponentChildren => figure(value, num);
export const rate = (value?: number): ComponentChildren => figure(value, short);
export const oldest = (ms?: bigint): ComponentChildren => figure(ms, age);

/** A count that links to the list of what it counts. */
export function linked(value: number | bigint | undefined, href: string): ComponentChildren {
  return value ? <a href={href}>{num(value)}</a> : count(value);
}

/** `moved` names the dead-letter queues that store more. Counting those would read them, so the list does it. */
export function DeadLink({dead, moved, href}: {dead?: bigint; moved: string[]; href: string}) {
  if (dead === undefined || moved.length === 0) return <>{linked(dead, href)}</>;
  return <a href={href} title={`Dead letters were moved to ${moved.join(', ')}`}>
    {dead > 0 && `${num(dead)}, more `}in DLQ
  </a>;
}

export const DeadCount = ({queue: q}: {queue: QueueStats}) =>
  <DeadLink dead={q.load?.dead} moved={q.deadLetterQueues} href={listHref(q, 'dead')}/>;
