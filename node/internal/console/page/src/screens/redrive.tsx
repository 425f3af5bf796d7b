import {useLayoutEffect, useRef, useState} from 'preact/hooks';

import {countDead, deadCli, type Progress, purgeDead, redrive, type Selection} from '../actions/dead';
import {type Problem, problemOf} from '../api';
import {age, num, plural} from '../format';
import {refreshAll} from '../poll';
import {Act, Failure} from '../ui/dialog';
import {Command, Hint} from '../ui/parts';

const maxRate = 5000;

interface Work {
  /** The reason that the work is for. */
  reason?: string;
  running?: boolean;
  /** What a dry run has found. */
  matched?: number;
  progress?: Progress;
  problem?: Problem;
}

function progressText({total, redriven, skipped}: Progress, running?: boolean): string {
  return `${num(redriven)} of ${num(total)} sent again.` +
    (skipped > 0 ? ` ${num(skipped)} skipped: gone, or on the way to the dead-letter queue.` : '') +
    (running ? ' The redrive stops if you leave this page.' : redriven + skipped < total ? ' Stopped.' : '');
}

function Status({work: {matched, progress, problem, running}, rate}: {work: Work; rate: number}) {
  return <div role="status" class="state">
    {progress && <>
      <progress max={Math.max(1, progress.total)} value={progress.redriven + progress.skipped} aria-label="Sent again"/>
      <p>{progressText(progress, running)}</p>
    </>}
    {matched !== undefined && <p>
      {plural(matched, 'dead letter')} would be sent again
      {matched > rate && rate > 0 && `, in about ${age(matched / rate * 1000)}`}. Nothing was changed.
    </p>}
    {problem && <p class="problem"><Failure problem={problem}/></p>}
  </div>;
}

export function Redrive({selection}: {selection: Selection}) {
  const [rateText, setRateText] = useState('50');
  const [work, setWork] = useState<Work>({});
  const stop = useRef(new AbortController());
  useLayoutEffect(() => () => stop.current.abort(), []);
  const rate = /^\d{1,4}$/.test(rateText) ? Number(rateText) : 0;
  const valid = rate >= 1 && rate <= maxRate;
  const update = (change: Work) => setWork(old => ({...old, ...change}));

  const run = async (dry: boolean) => {
    if (work.running) return;
    setWork({reason: selection.reason, running: true});
    stop.current = new AbortController();
    try {
      if (dry) update({matched: await countDead(selection)});
      else await redrive(selection, rate, stop.current.signal, progress => update({progress}));
    } catch (error) {
      const problem = problemOf(error);
      update({problem: {...problem, maybe: problem.maybe && !dry}});
    }
    update({running: false});
    refreshAll();
  };

  return <div class="redrive">
    <div class="acts">
      <label>At most <input name="rate" type="number" min={1} max={maxRate} value={rateText} disabled={work.running}
        onInput={e => setRateText(e.currentTarget.value)}/> a second</label>
      <button type="button" class="main" disabled={!valid}
        onClick={() => work.running ? stop.current.abort() : void run(false)}>
        {work.running && work.progress ? 'Stop' : 'Send again'}
      </button>
      <button type="button" disabled={!valid} onClick={() => void run(true)}>Dry run</button>
      <Act kind="danger" action={() => purgeDead(selection)}>Remove for good</Act>
    </div>
    <Status work={work.running || work.reason === selection.reason ? work : {}} rate={rate}/>
    {valid ? <Command cli={deadCli('redrive', selection, {rate})}/>
      : <p class="problem" role="alert">Rate: use a whole number from 1 to {num(maxRate)}.</p>}
    <Hint>Messages that are sent again go back to this group alone, and begin again at attempt 1.</Hint>
  </div>;
}
