// The words for a queue's state and figures.
import type {ComponentChildren} from 'preact';

import {QueueState} from '../../gen/tierq/v1/monitor_pb';
import {age, num, plural, short} from '../format';
import {Bad, Unit, Unknown, Warn} from './parts';

export function State({state, copies, cold}: {state: QueueState; copies: number; cold: boolean}) {
  return <><Copies state={state} copies={copies}/>{cold && <Unit>cold</Unit>}</>;
}

function Copies({state, copies}: {state: QueueState; copies: number}) {
  switch (state) {
    case QueueState.HEALTHY: return <>{copies > 0 ? plural(copies, 'disk') : 'works'}</>;
    case QueueState.ONE_DISK: return <Warn>one disk</Warn>;
    case QueueState.READ_ONLY: return <Bad>read-only</Bad>;
    case QueueState.STOPPED: return <Bad>stands still</Bad>;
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
