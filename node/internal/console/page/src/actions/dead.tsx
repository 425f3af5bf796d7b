import {api, of, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {plural} from '../format';
import {current, usePoll} from '../poll';
import type {Action} from '../ui/dialog';
import {UserText} from '../ui/parts';

/** The dead letters of a group whose reasons begin with `reason`. */
export interface Selection {
  queue: QueueRef;
  group: string;
  reason: string;
}

export function deadCli(verb: string, s: Selection, flags?: Cli['flags']): Cli {
  return {
    verb: `dead ${verb}`, args: [s.queue.name], tenant: s.queue.tenant,
    flags: {group: s.group, ...s.reason ? {reason: s.reason} : {all: true}, ...flags},
  };
}

interface Step {
  queue: string;
  group: string;
  reasonPrefix: string;
  fromAddress: bigint;
  fromPartition: number;
}

/** Repeats a call from where the last one has ended. The call returns nothing if it wants to stop. */
async function walk(
  s: Selection, call: (step: Step) => Promise<{nextAddress: bigint; nextPartition: number} | undefined>,
): Promise<void> {
  const step = {queue: s.queue.name, group: s.group, reasonPrefix: s.reason, fromAddress: 0n, fromPartition: 0};
  for (let next = await call(step); next?.nextAddress; next = await call(step)) {
    step.fromAddress = next.nextAddress;
    step.fromPartition = next.nextPartition;
  }
}

/** The dry run of a redrive. */
export async function countDead(s: Selection): Promise<number> {
  let matched = 0;
  await walk(s, async step => {
    const answer = await api.groups.redriveDeadLetters({...step, dryRun: true}, of(s.queue));
    matched += Number(answer.matched);
    return answer;
  });
  return matched;
}

export interface Progress {
  total: number;
  redriven: number;
  skipped: number;
}

/**
 * Redrives at most as many dead letters as a dry run finds, so that the work ends although more keep dying.
 * A stop waits for the running call, so that the count stays exact.
 */
export async function redrive(s: Selection, rate: number, stop: AbortSignal, tell: (p: Progress) => void) {
  const p = {total: await countDead(s), redriven: 0, skipped: 0};
  tell({...p});
  let notBefore = 0;
  await walk(s, async step => {
    const limit = Math.min(Math.ceil(rate / 2), 1000, p.total - p.redriven - p.skipped);
    if (limit <= 0) return undefined;
    await new Promise(resolve => setTimeout(resolve, notBefore - performance.now()));
    if (stop.aborted) return undefined;
    const began = performance.now();
    const answer = await api.groups.redriveDeadLetters({...step, limit: BigInt(limit)}, of(s.queue));
    notBefore = began + Number(answer.redriven) / rate * 1000;
    p.redriven += Number(answer.redriven);
    p.skipped += Number(answer.skipped);
    tell({...p});
    return answer;
  });
}

function Matched({selection}: {selection: Selection}) {
  const matched = current(usePoll(selection, () => countDead(selection), {version: 'one dry run is enough'}));
  return matched === undefined ? null : <b>A dry run finds {plural(matched, 'dead letter')}.</b>;
}

export function purgeDead(s: Selection): Action {
  return {
    title: `Remove dead letters of ${s.queue.name} for good?`,
    text: <>
      This removes {s.reason ? <>the dead letters whose reason begins with “<UserText text={s.reason}/>”</>
        : 'all dead letters'} from the group {s.group}. A backup is the only way back. <Matched selection={s}/>
    </>,
    button: 'Remove for good',
    plan: () => ({
      cli: deadCli('purge', s),
      confirm: s.queue.name,
      run: async () => {
        let purged = 0n;
        await walk(s, async step => {
          const answer = await api.groups.purgeDeadLetters({...step, limit: 10_000n}, of(s.queue));
          purged += answer.purged;
          return answer;
        });
        return `${plural(purged, 'dead letter was', 'dead letters were')} removed.`;
      },
    }),
  };
}
