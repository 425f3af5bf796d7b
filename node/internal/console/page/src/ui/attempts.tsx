// The timeline of a job's failed attempts.
import {type Attempt, AttemptOutcome, type Job} from '../../gen/tierq/v1/job_pb';
import {age, plural} from '../format';
import {visible} from '../text';
import {Hint, Time, UserText} from './parts';

const outcomes: Partial<Record<AttemptOutcome, {word: string; tone: string; note?: string}>> = {
  [AttemptOutcome.FAILED]: {word: 'failed', tone: 'bad'},
  [AttemptOutcome.REJECTED]: {word: 'rejected', tone: 'bad'},
  [AttemptOutcome.EXPIRED]: {word: 'lease ran out', tone: 'bad'},
  [AttemptOutcome.LOST]: {word: 'lost with its worker', tone: 'warn', note: 'used no attempt'},
  [AttemptOutcome.UNHANDLED]: {word: 'no handler', tone: 'warn', note: 'used no attempt'},
};

/** The frames of libraries and runtimes are drawn paler, so that the application's own lines stand out. */
const library = /node_modules|node:internal|site-packages|\/lib\/python\d|\/pkg\/mod\/|\/src\/runtime\//;

/** Each line is a block of its own, so that a wrapped line is indented, and still reads as one frame. */
function Stack({text, label}: {text: string; label: string}) {
  const lines = visible(text.replaceAll('\r\n', '\n')).trimEnd().split('\n');
  return <pre class="stack" role="group" aria-label={label}>
    {lines.map(line => {
      const [, indent, rest] = /^([ \t]{0,8})(.*)$/s.exec(line) ?? [];
      return <span class={library.test(line) ? 'library' : undefined}><span>{indent}</span>{rest}{'\n'}</span>;
    })}
  </pre>;
}

function Entry({attempt: a, repeats, placed}: {attempt: Attempt; repeats: boolean; placed: boolean}) {
  const {word, tone, note} = outcomes[a.outcome] ?? {word: 'ended', tone: ''};
  const stack = a.detail && <Stack text={a.detail} label={`Stack of attempt ${a.attempt}`}/>;
  return <li class={tone}>
    <h3>Attempt {a.attempt} <span class={`badge ${tone}`}>{word}</span></h3>
    <small>
      {a.startedUnixMs > 0 && <span><Time at={a.startedUnixMs}/></span>}
      <span>took {age(a.durationMs)}</span>
      {a.consumer && <span>on <UserText text={a.consumer}/></span>}
      {placed && <span>in <UserText text={`${a.queue}/${a.group}`}/></span>}
      {note && <span>{note}</span>}
    </small>
    {a.reason && <p class="reason"><UserText text={a.reason}/></p>}
    {stack && repeats ? <details><summary>The same stack as above</summary>{stack}</details> : stack}
  </li>;
}

/** The newest attempt comes first. Every stack is open, unless it repeats the one above it. */
export function Attempts({job}: {job: Job}) {
  const newest = [...job.history].reverse();
  const placed = job.groups.length > 1 || newest.some(a => a.queue !== job.queue);
  return <>
    <ol class="attempts" aria-label={`Attempts of ${job.id}`}>{newest.map((a, i) =>
      <Entry key={newest.length - i} attempt={a} repeats={a.detail === newest[i - 1]?.detail} placed={placed}/>)}
    </ol>
    {job.historyOmitted > 0 &&
      <Hint>The history has dropped {plural(job.historyOmitted, 'entry', 'entries')} because of its limits.</Hint>}
  </>;
}
