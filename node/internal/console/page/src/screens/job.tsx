// The page of one job: its state, its failed attempts and its message.
import type {ComponentChildren} from 'preact';

import {type GetJobResponse, type Job, type JobInGroup, JobState} from '../../gen/tierq/v1/job_pb';
import {api, of, type Problem} from '../api';
import {may, useFleet} from '../fleet';
import {plural} from '../format';
import {current, usePoll} from '../poll';
import {jobHref} from '../route';
import {shownBodyBytes} from '../text';
import {Attempts} from '../ui/attempts';
import {headerOf, JobLink, MessageDetail, ownHeaders} from '../ui/message';
import {Command, Hint, joined, Loaded, ProblemText, QueueLink, Section, Time, UserText} from '../ui/parts';

const states: Partial<Record<JobState, {word: string; tone?: string; sentence: string}>> = {
  [JobState.READY]: {word: 'ready', sentence: 'waits for a consumer'},
  [JobState.IN_FLIGHT]: {word: 'in flight', tone: 'busy', sentence: 'is leased to a consumer'},
  [JobState.RETRYING]: {word: 'retrying', tone: 'warn', sentence: 'waits for its next try'},
  [JobState.DELAYED]: {word: 'delayed', sentence: 'is not due yet'},
  [JobState.BLOCKED]: {word: 'blocked', sentence: 'waits for an earlier message with its key'},
  [JobState.DEAD]: {word: 'dead', tone: 'bad', sentence: 'is a dead letter'},
  [JobState.FINISHED]: {word: 'finished', sentence: 'has finished: it was acked, has expired or was removed'},
  [JobState.MOVED]: {word: 'moved', tone: 'warn', sentence: 'has moved'},
};

const stateOf = (state: JobState) => states[state] ?? {word: 'not known', sentence: 'is in an unknown state'};

function Badge({state}: {state: JobState}) {
  const {word, tone = ''} = stateOf(state);
  return <span class={`badge ${tone}`}>{word}</span>;
}

/** A dead-letter queue counts its messages as ready, but they wait for a person. */
function Verdict({job, subject, children}: {job: Job; subject: ComponentChildren; children?: ComponentChildren}) {
  const source = job.message && job.state === JobState.READY && headerOf(job.message, 'tierq-dead-queue');
  return <p class="verdict">
    <Badge state={source ? JobState.DEAD : job.state}/> {subject} {source
      ? <>is a dead letter from <UserText text={source}/></> : stateOf(job.state).sentence}{children ?? '.'}
  </p>;
}

function InGroup({tenant, group: g}: {tenant: string; group: JobInGroup}) {
  const now = useFleet().nowUnixMs;
  return <li>
    <h3><UserText text={g.group}/> <Badge state={g.state}/></h3>
    <small>
      {g.attempts > 0 && <span>{plural(g.attempts, 'attempt')} used</span>}
      {g.notBeforeUnixMs > now && <span>next try at <Time at={g.notBeforeUnixMs}/></span>}
      {g.consumer && <span>leased by <UserText text={g.consumer}/></span>}
      {g.movedTo && <span>to <JobLink tenant={tenant} id={g.movedTo}/></span>}
      {g.unhandledSinceUnixMs > 0 && <span>without a handler since <Time at={g.unhandledSinceUnixMs}/></span>}
      {g.suspect && <span>suspected of crashing its workers, and delivered apart</span>}
    </small>
    {g.reason && <p><UserText text={g.reason}/></p>}
  </li>;
}

/** A job at one address. A job that is no longer stored there has only its state, which the headline has told. */
function Place({tenant, job}: {tenant: string; job: Job}) {
  const queue = {tenant, name: job.queue};
  const {message: m} = job;
  if (!m && job.history.length === 0) return null;
  return <div class="cols job">
    <Section title="Failed attempts">
      {job.history.length + job.historyOmitted > 0 ? <Attempts job={job}/>
        : <p class="empty">The job has no recorded failure.</p>}
    </Section>
    <div>
      {job.groups.length > 0 && <Section title="Groups">
        <ul class="standings">{job.groups.map(g => <InGroup key={g.group} tenant={tenant} group={g}/>)}</ul>
      </Section>}
      {m && <Section title={<>In <QueueLink queue={queue}/></>}>
        <MessageDetail queue={queue} message={{...m, headers: ownHeaders(m)}} facts={[
          ['Published', <Time at={m.publishedUnixMs}/>],
          ['Due', m.visibleUnixMs > 0 && <Time at={m.visibleUnixMs}/>],
          ['Expires', m.expiresUnixMs > 0 && <Time at={m.expiresUnixMs}/>],
          ['Idempotency key', job.idempotencyKey && <code><UserText text={job.idempotencyKey}/></code>],
        ]}/>
      </Section>}
    </div>
  </div>;
}

function Answer({tenant, answer: {job, current: places}}: {tenant: string; answer: GetJobResponse}) {
  if (!job) return null;
  const links = joined(job.movedTo.map(id => <JobLink tenant={tenant} id={id}/>));
  const moved = job.state === JobState.MOVED;
  return <>
    <Verdict job={job} subject="The job">
      {moved && <> to {links}</>}.
      {!moved && job.movedTo.length > 0 && <> It has also moved to {links}.</>}
      {job.state === JobState.FINISHED && (job.movesForgotten
        ? ' It may instead have moved, so long ago that its new id is not known.' : ' Its history is not kept.')}
      {job.movedTo.length > 0 && places.length === 0 &&
        ' Its new queue was deleted, or your token lacks the role consume there.'}
    </Verdict>
    {!moved && <Place tenant={tenant} job={job}/>}
    {places.map(place => <div key={place.id}>
      <Verdict job={place} subject={<>As <JobLink tenant={tenant} id={place.id}/>, it</>}/>
      <Place tenant={tenant} job={place}/>
    </div>)}
    {moved && places.length === 0 && <Place tenant={tenant} job={job}/>}
  </>;
}

/** An id names no tenant, so an operator is told of the other tenants that have a queue of this name. */
function Namesakes({tenant, id}: {tenant: string; id: string}) {
  const [name = ''] = id.split('/');
  const request = {allTenants: true, search: `/${name}`, sort: 'name', limit: 200};
  const found = current(usePoll(request, o => api.monitor.listQueueStats(request, o), {version: 'once is enough'}));
  const others = found?.queues.filter(q => q.name === name && q.tenant !== tenant).slice(0, 10) ?? [];
  return others.length > 0 && <Hint>
    This is the job of tenant {tenant}. A queue of this name is also
    in {joined(others.map(q => <a href={jobHref(q.tenant, id)}>{q.tenant}</a>))}.
  </Hint>;
}

const isFinal = (problem?: Problem) => problem?.unsupported === true ||
  ['UNKNOWN_MESSAGE', 'UNKNOWN_QUEUE', 'UNKNOWN_PARTITION', 'INVALID_ARGUMENT', 'INVALID_NAME', 'NOT_PERMITTED']
    .includes(problem?.name ?? '');

export function JobPage({tenant, id}: {tenant: string; id: string}) {
  const request = {id, maxBodyBytes: shownBodyBytes};
  const poll = usePoll([tenant, id], o => api.jobs.getJob(request, of({tenant}, o)),
    {everyMs: 3000, timeoutMs: 15_000, lasting: isFinal});
  return <>
    <h1 class="mono">Job <UserText text={id}/></h1>
    {may(useFleet(), 'operator') && <Namesakes tenant={tenant} id={id}/>}
    {poll.problem && isFinal(poll.problem)
      ? <p class="problem" role="alert">The job cannot be shown: <ProblemText problem={poll.problem}/></p>
      : <Loaded poll={poll}>{answer => <Answer tenant={tenant} answer={answer}/>}</Loaded>}
    <Command cli={{verb: 'job', args: [id], tenant}}/>
  </>;
}
