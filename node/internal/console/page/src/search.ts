// A search of messages: what the user types, as a query and as flags, and its run.
import {create} from '@bufbuild/protobuf';
import {useLayoutEffect, useRef, useState} from 'preact/hooks';

import {type FoundMessage, type MessageQuery, MessageQuerySchema, MessageState} from '../gen/tierq/v1/message_pb';
import {api, of, type Problem, problemOf, type QueueRef} from './api';
import type {Cli} from './cli';
import {parsePast} from './parse';
import {onRefresh} from './poll';
import {zone} from './settings';
import {encode, shownBodyBytes} from './text';

export const messagesOnAPage = 15;

export const states = new Map([
  [MessageState.READY, 'ready'], [MessageState.IN_FLIGHT, 'in-flight'], [MessageState.RETRYING, 'retrying'],
  [MessageState.DELAYED, 'delayed'], [MessageState.BLOCKED, 'blocked'], [MessageState.DEAD, 'dead'],
  [MessageState.FINISHED, 'finished'],
]);

/** The fields of the search form, which are also the parameters of its address. */
export const conditions = ['text', 'key', 'header', 'since', 'until', 'reason', 'consumer', 'from'] as const;

export type Typed = Record<typeof conditions[number], string>;

export function typedOf(params: URLSearchParams): Typed {
  return Object.fromEntries(conditions.map(name => [name, params.get(name) ?? ''])) as Typed;
}

export interface Place {
  fromAddress: bigint;
  fromPartition: number;
}

/** Turns to the page that an answer names; undefined at the end of a list. */
export function turn(go: (to: Place) => void, answer: {nextAddress: bigint; nextPartition: number}) {
  if (!answer.nextAddress) return undefined;
  return () => go({fromAddress: answer.nextAddress, fromPartition: answer.nextPartition});
}

export interface Search {
  /** Empty: none. */
  group: string;
  query: MessageQuery;
  /** The conditions, as flags of browse and of the bulk actions. */
  flags: NonNullable<Cli['flags']>;
  start?: Place;
}

function startOf(text: string): Place | undefined {
  if (!text.trim()) return undefined;
  const [, partition = '0', address] = /^(?:(\d{1,2}):)?(\d{1,18})$/.exec(text.trim()) ?? [];
  if (!address) throw new Error('From address: use an address such as 1042, or 3:1042 for partition 3');
  return {fromAddress: BigInt(address), fromPartition: Number(partition)};
}

/** `list` is a state, backlog, or empty for all. Throws an Error that names the field if a value cannot be read. */
export function searchOf(typed: Typed, group: string, list: string, now: bigint): Search {
  const {text, key, header} = typed;
  const [reason, consumer] = group ? [typed.reason, typed.consumer] : ['', ''];
  const state = list === 'backlog' ? 'ready,in-flight,retrying,delayed,blocked' : list;
  const [, name, value = ''] = /^([^=]+)=(.*)$/s.exec(header) ?? [];
  if (header && !name) throw new Error('Header: use a name and a value, such as kind=welcome');
  const past = (field: string, given: string) => parsePast(field, given, now, Boolean(zone.value));
  const [sinceUnixMs, untilUnixMs] = [past('Since', typed.since), past('Until', typed.until)];
  const time = (ms: bigint) => ms > 0 && new Date(Number(ms)).toISOString();
  const flags = {text, key, header, since: time(sinceUnixMs), until: time(untilUnixMs), state, reason, consumer};
  return {
    group,
    query: create(MessageQuerySchema, {
      text, key: encode(key), headers: name ? [{name, value: encode(value)}] : [], sinceUnixMs, untilUnixMs, consumer,
      states: [...states].flatMap(([s, word]) => state.split(',').includes(word) ? s : []), reasonPrefix: reason,
    }),
    flags: Object.fromEntries(Object.entries(flags).filter(([, given]) => given)),
    start: startOf(typed.from),
  };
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

export interface Live {
  /** Changes when the queue's messages do. */
  version: string;
  /** The user works with the rows, so they must stay in place. */
  held: boolean;
  /** How many messages match, if that is known. The search then need not read the rest of the queue. */
  total?: number;
}

/** A search that has read more messages is repeated only on request. */
export const cheapSearch = 10_000;

const begin: Run = {found: [], searched: 0n, progress: 0, running: true};

/** Searches until it has a page, and again after an action or a change of the queue. The second result stops it. */
export function useSearch({name, tenant}: QueueRef, search: Search, at: Place | undefined, live: Live) {
  const [run, setRun] = useState(begin);
  const stop = useRef<() => void>(undefined);
  const latest = useRef(live);
  latest.current = live;
  useLayoutEffect(() => setRun(begin), [name, tenant, at]);
  useLayoutEffect(() => {
    let abort = new AbortController();
    let timer = 0;
    const end = () => {
      clearTimeout(timer);
      abort.abort();
    };
    const ask = async () => {
      end();
      const {signal} = abort = new AbortController();
      const [{version, total = Infinity}, began] = [latest.current, performance.now()];
      const complete = !at && total <= messagesOnAPage;
      const limit = complete ? total : messagesOnAPage;
      let now: Run = {...begin, next: at ?? search.start};
      const tell = (change: Partial<Run>) => {
        if (!signal.aborted) setRun(now = {...now, ...change});
      };
      const cut = (problem?: Problem) =>
        tell({running: false, problem, next: now.next ?? {fromAddress: 1n, fromPartition: 0}});
      stop.current = () => {
        cut();
        end();
      };
      try {
        const wanted = () => complete ? Math.min(limit, latest.current.total ?? limit) : limit;
        for (let more = limit > 0; more; more = now.next !== undefined && now.found.length < wanted()) {
          const page = await api.messages.findMessages({
            queue: name, group: search.group, query: search.query, ...now.next, limit: limit - now.found.length,
            maxBodyBytes: shownBodyBytes,
          }, of({tenant}, {signal}));
          if (signal.aborted) return;
          tell({
            found: [...now.found, ...page.messages], searched: now.searched + page.searched, progress: page.progress,
            next: page.nextAddress ? {fromAddress: page.nextAddress, fromPartition: page.nextPartition} : undefined,
          });
        }
        tell({running: false, next: complete ? undefined : now.next});
      } catch (error) {
        cut(problemOf(error));
      }
      const pause = now.problem ? 2000 : Math.max(2000, 5 * (performance.now() - began));
      const watch = () => {
        const stale = now.problem !== undefined || latest.current.version !== version && !latest.current.held;
        if (stale && !document.hidden) void ask();
        else timer = window.setTimeout(watch, 500);
      };
      if (!signal.aborted && now.searched <= cheapSearch) timer = window.setTimeout(watch, pause);
    };
    void ask();
    const unwatch = onRefresh(() => void ask());
    return () => {
      end();
      unwatch();
    };
  }, [name, tenant, search, at]);
  return [run, () => stop.current?.()] as const;
}
