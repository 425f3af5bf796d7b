// A search of messages: what the user types, as a query and as flags, and its run.
import {create} from '@bufbuild/protobuf';
import {useLayoutEffect, useRef, useState} from 'preact/hooks';

import {type FoundMessage, type MessageQuery, MessageQuerySchema, MessageState} from '../gen/tierq/v1/message_pb';
import {api, of, type Problem, problemOf, type QueueRef} from './api';
import type {Cli} from './cli';
import {parsePast} from './parse';
import {zone} from './settings';
import {encode, shownBodyBytes} from './text';

export const states = new Map([
  [MessageState.READY, 'ready'], [MessageState.IN_FLIGHT, 'in-flight'], [MessageState.RETRYING, 'retrying'],
  [MessageState.DELAYED, 'delayed'], [MessageState.BLOCKED, 'blocked'], [MessageState.DEAD, 'dead'],
  [MessageState.FINISHED, 'finished'],
]);

export type Typed = Record<'text' | 'key' | 'header' | 'since' | 'until' | 'group' | 'state' | 'reason', string>;

export interface Search {
  /** Empty: none. */
  group: string;
  query: MessageQuery;
  /** The conditions, as flags of browse and of the acts. */
  flags: NonNullable<Cli['flags']>;
}

/** Throws an Error that names the field if a value cannot be read. */
export function searchOf(typed: Typed, now: bigint): Search {
  const {text, key, header, group} = typed;
  const [state, reason] = group ? [typed.state, typed.reason] : ['', ''];
  const [, name, value = ''] = /^([^=]+)=(.*)$/s.exec(header) ?? [];
  if (header && !name) throw new Error('Header: use a name and a value, such as type=order');
  const past = (field: string, given: string) => parsePast(field, given, now, Boolean(zone.value));
  const [sinceUnixMs, untilUnixMs] = [past('Since', typed.since), past('Until', typed.until)];
  const time = (ms: bigint) => ms > 0 && new Date(Number(ms)).toISOString();
  return {
    group,
    query: create(MessageQuerySchema, {
      text, key: encode(key), headers: name ? [{name, value: encode(value)}] : [], sinceUnixMs, untilUnixMs,
      states: [...states].flatMap(([s, word]) => state.split(',').includes(word) ? s : []), reasonPrefix: reason,
    }),
    flags: Object.fromEntries(
      Object.entries({text, key, header, since: time(sinceUnixMs), until: time(untilUnixMs), state, reason})
        .filter(([, given]) => given)),
  };
}

export interface Place {
  fromAddress: bigint;
  fromPartition: number;
}

export interface Run {
  found: FoundMessage[];
  searched: bigint;
  progress: number;
  /** Where the search would go on. */
  next?: Place;
  running: boolean;
  problem?: Problem;
}

const begin: Run = {found: [], searched: 0n, progress: 0, running: true};

/**
 * Searches until it has `limit` messages. A search may read the whole queue, so it is repeated only if an argument
 * changes. The second result stops it.
 */
export function useSearch(queue: QueueRef, search: Search, at: Place | undefined, limit: number, version: number) {
  const {name, tenant} = queue;
  const [run, setRun] = useState(begin);
  const stop = useRef<() => void>(undefined);
  useLayoutEffect(() => {
    const abort = new AbortController();
    let now: Run = {...begin, next: at};
    const tell = (change: Partial<Run>) => {
      if (!abort.signal.aborted) setRun(now = {...now, ...change});
    };
    const steps = async () => {
      do {
        const page = await api.messages.findMessages({
          queue: name, group: search.group, query: search.query, ...now.next, limit: limit - now.found.length,
          maxBodyBytes: shownBodyBytes,
        }, of({tenant}, {signal: abort.signal}));
        tell({
          found: [...now.found, ...page.messages], searched: now.searched + page.searched, progress: page.progress,
          next: page.nextAddress ? {fromAddress: page.nextAddress, fromPartition: page.nextPartition} : undefined,
        });
      } while (now.next && now.found.length < limit);
    };
    const cut = (problem?: Problem) =>
      tell({running: false, problem, next: now.next ?? {fromAddress: 1n, fromPartition: 0}});
    stop.current = () => {
      cut();
      abort.abort();
    };
    tell({});
    steps().then(() => tell({running: false}), (error: unknown) => cut(problemOf(error)));
    return () => abort.abort();
  }, [name, tenant, search, at, limit, version]);
  return [run, () => stop.current?.()] as const;
}
