import {create} from '@bufbuild/protobuf';
import {useLayoutEffect, useState} from 'preact/hooks';

import {Act, type HeldByConsumer, MessageQuerySchema, MessageState} from '../../gen/tierq/v1/message_pb';
import type {Consumer} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type Problem, problemOf, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {plural} from '../format';
import type {Search} from '../search';
import {Store, useStore} from '../store';
import type {Action, Field} from '../ui/dialog';
import {joined, ProblemText, UserText} from '../ui/parts';
import {byPartition} from '../ui/select';

/** The messages of an act: those that are named, or else all that the search matches. */
export interface Target extends Search {
  queue: QueueRef;
  named?: {address: bigint; partition: number; state?: MessageState}[];
}

interface Sums {
  matched: bigint;
  changed: bigint;
  held: bigint;
  heldMessages: HeldByConsumer[];
  /** A hold keeps some of the retried messages back. */
  onHold?: boolean;
}

interface How {
  act: Act;
  dryRun?: boolean;
  takeHeld?: boolean;
  reason?: string;
}

/** Repeats the call until all messages have had their turn. */
export async function actOn(target: Target, how: How, tell?: (progress: number) => void,
  signal?: AbortSignal): Promise<Sums> {
  const sums: Sums = {matched: 0n, changed: 0n, held: 0n, heldMessages: []};
  const parts = target.named
    ? byPartition(target.named).map(([partition, addresses]) => ({partition, addresses})) : [{query: target.query}];
  for (const part of parts) {
    let place = {fromPartition: 0, fromAddress: 0n, toAddress: 0n};
    do {
      const answer = await api.messages.actOnMessages(
        {queue: target.queue.name, group: target.group, ...part, ...how, ...place}, of(target.queue, {signal}));
      for (const count of ['matched', 'changed', 'held'] as const) sums[count] += answer[count];
      sums.heldMessages.push(...answer.heldMessages);
      sums.onHold ||= answer.holds.length > 0;
      place = {fromPartition: answer.nextPartition, fromAddress: answer.nextAddress, toAddress: answer.toAddress};
      tell?.(answer.progress);
    } while (place.fromAddress > 0);
  }
  return sums;
}

const namedHolders = 3;

function Held({sums: {held, heldMessages}}: {sums: Sums}) {
  if (held === 0n) return null;
  const names = heldMessages.slice(0, namedHolders).map(m =>
    <>{m.partition}:{m.address} by {m.consumer ? <UserText text={m.consumer}/> : 'a consumer without a name'}</>);
  return <> {plural(held, 'is', 'are')} leased: {joined(names)}{held > namedHolders && ', …'}.</>;
}

export function OnHold({sums}: {sums: Sums}) {
  return sums.onHold ? <> A hold still keeps messages back: lift it under Holds, in the queue's Groups tab.</> : null;
}

/** Counts once, and not again when the tab comes back: a count may read the whole queue. */
function DryRun({target, act, progress}: {target: Target; act: Act; progress: Store<number>}) {
  const [state, setState] = useState<{sums?: Sums; problem?: Problem}>({});
  const done = useStore(progress);
  useLayoutEffect(() => {
    const abort = new AbortController();
    actOn(target, {act, dryRun: true}, p => progress.set(p), abort.signal)
      .then(sums => setState({sums}), (error: unknown) => setState({problem: problemOf(error)}));
    return () => abort.abort();
  }, [target, act, progress]);
  return <span class="counted" role="status">
    {state.problem ? <span class="problem">The dry run failed: <ProblemText problem={state.problem}/></span>
      : state.sums ? <b>This would change {plural(state.sums.changed, 'message')}.<Held sums={state.sums}/>
        <OnHold sums={state.sums}/></b>
        : 'Counting the messages…'}
    {done > 0 && done < 1 && <progress value={done} aria-label="Progress"/>}
  </span>;
}

const acts = {
  retry: {
    verb: 'message retry', act: Act.RETRY, title: 'Retry', button: 'Retry now', done: 'retried',
    text: 'The backoff ends now, and no attempt is counted. A dead letter starts again at attempt 1.',
  },
  redrive: {
    verb: 'message retry', act: Act.RETRY, title: 'Redrive', button: 'Redrive', done: 'redriven',
    text: 'A dead letter is delivered again, to this group only. It starts again at attempt 1.',
  },
  bury: {
    verb: 'message bury', act: Act.BURY, title: 'Dead-letter', button: 'Dead-letter', done: 'dead-lettered',
    text: 'The messages become dead letters, which unblocks their keys. A redrive brings them back.',
  },
  remove: {
    verb: 'message remove', act: Act.REMOVE, title: 'Remove', button: 'Remove permanently', done: 'removed',
    text: 'The group never gets these messages, which unblocks their keys. Other groups keep them.',
  },
};

export type Verb = keyof typeof acts;

function cliOf(verb: Verb, {queue, group, named, flags}: Target, more: Cli['flags']): Cli {
  const which = named ? {} : Object.keys(flags).length > 0 ? flags : {all: true};
  return {
    verb: acts[verb].verb, args: [queue.name, ...named?.map(m => `${m.partition}:${m.address}`) ?? []],
    flags: {group, ...which, ...more}, tenant: queue.tenant,
  };
}

const [leave, take] = ['skip them', 'include them and end their leases'];
const heldField: Field = {name: 'held', label: 'Messages in flight', choices: [leave, take]};
const whyField: Field = {name: 'why', label: 'Error text', hint: 'Optional', maxLength: 255};

/** `after` runs when the action has ended, also by a failure. */
export function actOnMessages(verb: Verb, target: Target, after?: () => void): Action {
  const {act, title, button, text, done} = acts[verb];
  const progress = new Store(0);
  const [only, ...others] = target.named ?? [];
  const which = !only ? 'all matching messages' : others.length > 0 ? plural(others.length + 1, 'message')
    : `message ${only.partition > 0 ? `${only.partition}:` : ''}${only.address}`;
  const leased = target.named?.some(m => m.state === MessageState.IN_FLIGHT) ?? verb !== 'redrive';
  return {
    title: `${title} ${which} in the group ${target.group}?`,
    text: <>{text} <DryRun target={target} act={act} progress={progress}/></>,
    button,
    fields: [...leased ? [heldField] : [], ...verb === 'bury' ? [whyField] : []],
    plan: value => {
      const [takeHeld, reason] = [value('held') === take, value('why')];
      return {
        cli: cliOf(verb, target, {'take-held': takeHeld, 'why': reason !== '' && reason}),
        confirm: verb === 'remove' ? target.queue.name : undefined,
        run: async () => {
          const sums = await actOn(target, {act, takeHeld, reason}, p => progress.set(p)).finally(after);
          return <>
            {plural(sums.changed, 'message was', 'messages were')} {done}.<Held sums={sums}/><OnHold sums={sums}/>
          </>;
        },
      };
    },
  };
}

/** A consumer without a name is known only by the messages that it holds. */
export function releaseConsumer(queue: QueueRef, group: string, {name, inFlight, messages}: Consumer): Action {
  const target: Target = {
    queue, group, named: name ? undefined : messages,
    query: create(MessageQuerySchema, {consumer: name}), flags: {consumer: name},
  };
  return {
    title: <>Release the messages of {name ? <UserText text={name}/> : 'the consumers without a name'}?</>,
    text: `The group ${group} gets ${plural(inFlight, 'message')} back, and no attempt is counted. ` +
      'If the consumer still works, its acks are refused and the work is done twice.',
    button: 'Release the messages',
    plan: () => ({
      cli: cliOf('retry', target, {'take-held': true}),
      run: async () => {
        const {changed} = await actOn(target, {act: Act.RETRY, takeHeld: true});
        return `${plural(changed, 'message was', 'messages were')} released.`;
      },
    }),
  };
}
