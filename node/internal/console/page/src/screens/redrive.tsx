import {useState} from 'preact/hooks';

import {type Redrive as Task, RedriveState} from '../../gen/tierq/v1/redrive_pb';
import {cancelRedrive, countDead, deadCli, inFleet, purgeDead, type Selection} from '../actions/dead';
import {api, of, type Problem, problemOf, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {age, num, plural} from '../format';
import {current, refreshAll, usePoll} from '../poll';
import {Act, Failure} from '../ui/dialog';
import {Command, Hint, Prose, Time, Unit, UserText} from '../ui/parts';

const maxRate = 5000;

/** For how long after its start an ended redrive is shown. */
const shownMs = 3_600_000n;

const isActive = (t: Task) => t.state < RedriveState.COMPLETED;

/** The running redrives of a group, or else its last one if that is recent, whoever began them. */
export function useRedrives(queue: QueueRef, group?: string): Task[] {
  const {nowUnixMs} = useFleet();
  const [everyMs, setPause] = useState(2000);
  const poll = usePoll([queue, group], async o => {
    if (!group) return [];
    const {redrives} = await api.redrives.listRedrives({queue: queue.name}, of(queue, o));
    setPause(redrives.some(isActive) ? 500 : 2000);
    return redrives.filter(t => t.group === group);
  }, {everyMs, lasting: problem => problem.unsupported});
  const all = current(poll) ?? [];
  return all.some(isActive) ? all.filter(isActive) : all.slice(0, 1).filter(t => t.startedUnixMs + shownMs > nowUnixMs);
}

const stateWords: Partial<Record<RedriveState, string>> = {
  [RedriveState.RUNNING]: 'The redrive continues if you leave this page.',
  [RedriveState.CANCELLING]: 'Stopping…',
  [RedriveState.CANCELLED]: 'Stopped.',
};

function TaskProgress({queue, task: t}: {queue: QueueRef; task: Task}) {
  const admin = may(useFleet(), 'admin', queue);
  const reason = t.letters?.reasonPrefix;
  const counts = t.total === undefined ? isActive(t) && 'Counting the dead letters.'
    : `${num(t.redriven)} of ${num(t.total)} redriven.`;
  return <div class="task">
    <progress max={Math.max(1, Number(t.total ?? 0))} value={Number(t.redriven + t.skipped)} aria-label="Redriven"/>
    <div class="acts">
      <p>
        {counts}
        {t.skipped > 0 && ` ${num(t.skipped)} skipped: gone, too large, or on the way to the dead-letter queue.`}
        {' '}{stateWords[t.state]}
        <Unit>Started <Time at={t.startedUnixMs}/>{reason && <> for “<UserText text={reason}/>”</>}.</Unit>
      </p>
      {admin && t.state === RedriveState.RUNNING && <Act action={() => cancelRedrive(queue, t.id)}>Stop</Act>}
    </div>
    {t.problem && <p class="problem">
      {isActive(t) ? 'The redrive is waiting' : 'The redrive failed'}: <Prose text={t.problem.text}/>
      <Unit>({t.problem.name})</Unit>
    </p>}
  </div>;
}

interface Work {
  /** The reason that the work is for. */
  reason?: string;
  running?: boolean;
  /** What a dry run has found. */
  matched?: number;
  problem?: Problem;
}

interface Props {
  selection: Selection;
  /** Where the group has letters. */
  inGroup: boolean;
  moved: boolean;
}

function Start({selection, inGroup, moved}: Props) {
  const [rateText, setRateText] = useState('50');
  const [work, setWork] = useState<Work>({});
  const rate = /^\d{1,4}$/.test(rateText) ? Number(rateText) : 0;
  const valid = rate >= 1 && rate <= maxRate;
  const {matched, problem} = work.reason === selection.reason ? work : {} as Work;

  const run = async (dry: boolean) => {
    if (work.running) return;
    const done: Work = {reason: selection.reason};
    setWork({...done, running: true});
    try {
      if (dry) done.matched = await countDead(selection, false) + (moved ? await countDead(selection, true) : 0);
      else await api.redrives.startRedrive({...inFleet(selection), ratePerSecond: rate}, of(selection.queue));
    } catch (error) {
      const failed = problemOf(error);
      done.problem = {...failed, maybe: failed.maybe && !dry};
    }
    setWork(done);
    refreshAll();
  };

  return <>
    <div class="acts">
      <label>At most <input name="rate" type="number" min={1} max={maxRate} value={rateText}
        onInput={e => setRateText(e.currentTarget.value)}/> per second</label>
      <button type="button" class="main" disabled={!valid} aria-busy={work.running}
        onClick={() => void run(false)}>Redrive</button>
      <button type="button" disabled={!valid} onClick={() => void run(true)}>Dry run</button>
      {(inGroup || !moved) && <Act kind="danger" action={() => purgeDead(selection)}>Remove permanently</Act>}
    </div>
    <div role="status">
      {matched !== undefined && <p>
        {plural(matched, 'dead letter')} would be redriven
        {matched > rate && rate > 0 && `, in about ${age(matched / rate * 1000)}`}. Nothing was changed.
      </p>}
      {problem && <p class="problem"><Failure problem={problem}/></p>}
    </div>
    {valid ? <Command cli={deadCli('redrive', selection, {rate})}/>
      : <p class="problem" role="alert">Rate: use a whole number from 1 to {num(maxRate)}.</p>}
    <Hint>A redrive delivers the messages again, to this group only. They start again at attempt 1.</Hint>
  </>;
}

export function Redrive(props: Props) {
  return may(useFleet(), 'admin', props.selection.queue) ? <div class="redrive"><Start {...props}/></div>
    : <Hint>A redrive needs a token with the role admin.</Hint>;
}

export function Redrives({queue, tasks}: {queue: QueueRef; tasks: Task[]}) {
  return <div role="status" class="redrive">{tasks.map(t => <TaskProgress key={t.id} queue={queue} task={t}/>)}</div>;
}
