import {api, of, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {plural} from '../format';
import {current, usePoll} from '../poll';
import type {Action} from '../ui/dialog';
import {Command, UserText} from '../ui/parts';
import {byPartition} from '../ui/select';

/** The dead letters of a group whose reasons begin with `reason`. */
export interface Selection {
  queue: QueueRef;
  group: string;
  reason: string;
  /** The caller may not read the group's dead-letter queue. */
  inGroupOnly: boolean;
}

/** Letters that the user has ticked. */
export interface Ticked {
  letters: {address: bigint; partition: number}[];
  /** They lie in the dead-letter queue. */
  moved: boolean;
  done: () => void;
}

export function deadCli(verb: string, s: Selection, flags?: Cli['flags']): Cli {
  return {
    verb: `dead ${verb}`, args: [s.queue.name], tenant: s.queue.tenant,
    flags: {group: s.group, ...s.reason ? {reason: s.reason} : {all: true}, ...flags},
  };
}

interface Place {
  fromAddress: bigint;
  fromPartition: number;
}

/** Repeats a call from where the last one has ended, and adds up a count of its answers. */
async function sum<A extends {nextAddress: bigint; nextPartition: number}>(
  call: (at: Place) => Promise<A>, count: (answer: A) => bigint,
): Promise<number> {
  let n = 0, at = {fromAddress: 0n, fromPartition: 0};
  do {
    const answer = await call(at);
    n += Number(count(answer));
    at = {fromAddress: answer.nextAddress, fromPartition: answer.nextPartition};
  } while (at.fromAddress > 0);
  return n;
}

const inGroup = (s: Selection) => ({queue: s.queue.name, group: s.group, reasonPrefix: s.reason});
export const inFleet = (s: Selection) => ({
  queue: s.queue.name, group: s.group,
  letters: {reasonPrefix: s.reason, deadLetterQueue: s.inGroupOnly ? '' : undefined},
});

/** Counts the letters in the group, or those in its dead-letter queue. */
export function countDead(s: Selection, moved: boolean): Promise<number> {
  return moved
    ? sum(at => api.redrives.listMovedLetters({...inFleet(s), ...at, count: true}, of(s.queue)), a => a.matched)
    : sum(at => api.groups.redriveDeadLetters({...inGroup(s), ...at, dryRun: true}, of(s.queue)), a => a.matched);
}

function purge(s: Selection, moved: boolean, named?: {partition: number; addresses: bigint[]}): Promise<number> {
  const letters = named ?? {reasonPrefix: s.reason};
  const base = {queue: s.queue.name, group: s.group};
  return moved
    ? sum(at => api.redrives.purgeMovedLetters({...base, letters, ...at}, of(s.queue)), a => a.purged)
    : sum(at => api.groups.purgeDeadLetters({...base, ...letters, ...at, limit: 10_000n}, of(s.queue)), a => a.purged);
}

function Matched({selection, moved}: {selection: Selection; moved: boolean}) {
  const matched = current(usePoll(selection, () => countDead(selection, moved), {version: 'one dry run is enough'}));
  return matched === undefined ? null : <b>A dry run finds {plural(matched, 'dead letter')}.</b>;
}

const removed = (n: number) => `${plural(n, 'dead letter was', 'dead letters were')} removed.`;

/** `from` names the dead-letter queue, if the letters there are meant. */
export function purgeDead(s: Selection, from?: string): Action {
  const moved = from !== undefined;
  return {
    title: `Permanently remove dead letters of ${s.queue.name}?`,
    text: <>
      This removes {s.reason ? <>the dead letters whose error begins with “<UserText text={s.reason}/>”</>
        : 'all dead letters'} {moved ? `that the group ${s.group} has in ${from}` : `from the group ${s.group}`}.
      This cannot be undone. <Matched selection={s} moved={moved}/>
    </>,
    button: 'Remove permanently',
    plan: () => ({
      cli: deadCli('purge', s, {moved}), confirm: s.queue.name, run: async () => removed(await purge(s, moved)),
    }),
  };
}

/** Addresses are of one partition, so each partition has its own command and call. */
function onTicked(
  s: Selection, t: Ticked, cli: Cli, call: (partition: number, addresses: bigint[]) => Promise<number>,
) {
  const parts = byPartition(t.letters);
  const clis = parts.map(([partition, addresses]): Cli => ({
    ...cli, args: [s.queue.name, ...addresses], flags: {...cli.flags, all: false, reason: undefined, partition},
  }));
  return {
    others: clis.slice(0, -1).map(one => <Command cli={one}/>),
    cli: clis.at(-1) ?? cli,
    run: async () => {
      let n = 0;
      for (const [partition, addresses] of parts) n += await call(partition, addresses);
      t.done();
      return n;
    },
  };
}

export function purgeTicked(s: Selection, t: Ticked): Action {
  const {others, cli, run} = onTicked(s, t, deadCli('purge', s, {moved: t.moved}),
    (partition, addresses) => purge(s, t.moved, {partition, addresses}));
  return {
    title: `Permanently remove ${plural(t.letters.length, 'dead letter')} of ${s.queue.name}?`,
    text: <>This cannot be undone.{others}</>,
    button: 'Remove permanently',
    plan: () => ({cli, confirm: s.queue.name, run: async () => removed(await run())}),
  };
}

export function redriveTicked(s: Selection, t: Ticked): Action {
  const base = {queue: s.queue.name, group: s.group};
  const {others, cli, run} = onTicked(s, t, deadCli('redrive', s), async (partition, addresses) => {
    if (!t.moved) {
      return Number((await api.groups.redriveDeadLetters({...base, partition, addresses}, of(s.queue))).redriven);
    }
    await api.redrives.startRedrive({...base, letters: {partition, addresses}}, of(s.queue));
    return addresses.length;
  });
  const said = (n: number) => t.moved ? `A redrive has started for ${plural(n, 'dead letter')}.`
    : `${plural(n, 'dead letter was', 'dead letters were')} redriven.`;
  return {
    title: `Redrive ${plural(t.letters.length, 'dead letter')} of ${s.queue.name}?`,
    text: <>A dead letter is delivered again, to the group {s.group} only. It starts again at attempt 1.{others}</>,
    button: 'Redrive',
    plan: () => ({cli, run: async () => said(await run())}),
  };
}

export function cancelRedrive(queue: QueueRef, id: bigint): Action {
  return {
    title: 'Stop this redrive?',
    text: 'Messages that were already redriven stay in the queue. The others remain dead letters.',
    button: 'Stop the redrive',
    plan: () => ({
      cli: {verb: 'dead cancel', args: [queue.name, id], tenant: queue.tenant},
      run: async () => {
        await api.redrives.cancelRedrive({queue: queue.name, id}, of(queue));
        return 'The redrive is stopping.';
      },
    }),
  };
}
