import type {CallOptions} from '@connectrpc/connect';
import {useLayoutEffect, useRef, useState} from 'preact/hooks';

import {type Problem, problemOf} from './api';
import {Store} from './store';

export interface Polled<T> {
  /** The newest answer. It may be shown only while `fresh` is set. */
  data?: T;
  fresh: boolean;
  problem?: Problem;
}

export interface PollOptions {
  /** The pause between an answer and the next call. */
  everyMs?: number;
  timeoutMs?: number;
  /** If set, a call that has succeeded is repeated only after this value has changed. Such calls wake partitions. */
  version?: unknown;
  /** The old answer stays until the answer for a new key comes, so that a searched list does not flicker. */
  keep?: boolean;
  /** Tells the problems that only the user can mend. The call is then not repeated by the clock. */
  lasting?: (problem: Problem) => boolean;
}

const changes = new Store(0);

/** Makes every poll ask again at once. */
export function refreshAll(): void {
  changes.set(changes.value + 1);
}

/** Returns the function that ends the watch. */
export const onRefresh = (watcher: () => void): () => void => changes.watch(watcher);

/** Repeats a call while the tab is visible, one call at a time. A new key starts anew. */
export function usePoll<T>(key: unknown, load: (o: CallOptions) => Promise<T>, options: PollOptions = {}): Polled<T> {
  const id = JSON.stringify(key, (_, v: unknown) => typeof v === 'bigint' ? String(v) : v);
  const [state, setState] = useState<Polled<T> & {id?: string}>({fresh: false});
  const latest = useRef({load, options});
  latest.current = {load, options};

  useLayoutEffect(() => {
    let timer = 0;
    let running = new AbortController();
    const stop = () => {
      clearTimeout(timer);
      running.abort();
    };
    const later = (answered: unknown) => {
      timer = window.setTimeout(() => {
        if (answered !== undefined && answered === latest.current.options.version) later(answered);
        else void ask();
      }, latest.current.options.everyMs ?? 2000);
    };
    const ask = async () => {
      stop();
      if (document.hidden) {
        setState(old => ({...old, fresh: false}));
        return;
      }
      const {signal} = running = new AbortController();
      const {timeoutMs = 5000, version} = latest.current.options;
      try {
        const data = await latest.current.load({signal, timeoutMs});
        if (signal.aborted) return;
        setState({id, data, fresh: true});
        later(version);
      } catch (error) {
        if (signal.aborted) return;
        const problem = problemOf(error);
        setState(old => ({id, data: old.id === id ? old.data : undefined, fresh: false, problem}));
        if (!latest.current.options.lasting?.(problem)) later(undefined);
      }
    };
    const now = () => void ask();
    now();
    const unwatch = onRefresh(now);
    document.addEventListener('visibilitychange', now);
    return () => {
      stop();
      unwatch();
      document.removeEventListener('visibilitychange', now);
    };
  }, [id]);

  return state.id === id || options.keep ? state : {fresh: false};
}

/** The answer if it may be shown. */
export function current<T>(poll: Polled<T>): T | undefined {
  return poll.fresh ? poll.data : undefined;
}
