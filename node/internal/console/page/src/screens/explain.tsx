import {useState} from 'preact/hooks';

import type {ExplainGroupResponse, Group} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type Problem, problemOf, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {useFleet} from '../fleet';
import {sentence} from '../format';
import {parseCount} from '../parse';
import {encode} from '../text';
import {Bytes} from '../ui/message';
import {Command, Hint, ProblemText, Prose, Section, Time, UserText} from '../ui/parts';

const subjects = ['the whole group', 'the address', 'the key'] as const;

interface Question {
  group: string;
  subject: string;
  text: string;
  partition: number;
}

function cliOf(queue: QueueRef, q: Question, partitions: number): Cli {
  const byAddress = q.subject === 'the address';
  return {
    verb: 'group explain', tenant: queue.tenant, args: [queue.name, q.group, ...byAddress ? [q.text.trim()] : []],
    flags: {key: q.subject === 'the key' && q.text, partition: byAddress && partitions > 1 && q.partition},
  };
}

/** Asks, and then asks about the message that blocks the first one, if there is such a message. */
async function explain(queue: QueueRef, q: Question): Promise<ExplainGroupResponse[]> {
  const about = (subject: {address?: bigint; key?: Uint8Array; partition?: number}) =>
    api.admin.explainGroup({queue: queue.name, group: q.group, ...subject}, of(queue));
  if (q.subject === 'the whole group') return [await about({})];
  const address = q.subject === 'the address' ? parseCount('Address', q.text) : undefined;
  if (address === 0n) throw new Error('Address: use a number from 1');
  const first = await about(address ? {address, partition: q.partition} : {key: encode(q.text)});
  return first.blockedBy ? [first, await about({address: first.blockedBy, partition: first.partition})] : [first];
}

function Step({step}: {step: ExplainGroupResponse}) {
  return <li>
    <b>{step.address > 0 && `Message ${step.address}: `}{step.verdict}.</b> <Prose text={sentence(step.text)}/>
    <small>
      {step.key.length > 0 && <span>key <Bytes data={step.key}/></span>}
      {step.attempts > 0 && <span>failed attempts: {step.attempts}</span>}
      {step.reason && <span>last error: <UserText text={step.reason}/></span>}
      {step.leaseConsumer && <span>leased by <UserText text={step.leaseConsumer}/></span>}
      {step.notBeforeUnixMs > 0 && <span>not before <Time at={step.notBeforeUnixMs}/></span>}
      {step.behind > 0 && <span>later messages with this key: {step.behind}</span>}
    </small>
  </li>;
}

export function Explain(p: {queue: QueueRef; groups: Group[]; partitions: number; keyed: boolean}) {
  const now = useFleet().nowUnixMs;
  const [typed, setTyped] = useState<Question>({group: '', subject: subjects[0], text: '', partition: 0});
  const [answer, setAnswer] = useState<{at: bigint; cli: Cli; steps?: ExplainGroupResponse[]; problem?: Problem}>();
  const q = {...typed, group: (p.groups.find(g => g.name === typed.group) ?? p.groups[0])?.name ?? ''};
  const config = p.groups.find(g => g.name === q.group)?.config;
  const byKey = [p.keyed, config?.fair, config?.limits?.ratePerKey, config?.limits?.maxInFlightPerKey].some(Boolean);
  const set = (change: Partial<Question>) => setTyped(old => ({...old, ...change}));
  const submit = (e: Event) => {
    e.preventDefault();
    const asked = {at: now, cli: cliOf(p.queue, q, p.partitions)};
    const answered = (result: object) => setAnswer(old => old === asked ? {...asked, ...result} : old);
    setAnswer(asked);
    explain(p.queue, q).then(steps => answered({steps}), (error: unknown) => answered({problem: problemOf(error)}));
  };
  return <Section title="Why is a message waiting?">
    <form class="ask" onSubmit={submit}>
      <select name="group" aria-label="Group" value={q.group} onInput={e => set({group: e.currentTarget.value})}>
        {p.groups.map(g => <option>{g.name}</option>)}
      </select>
      <select name="subject" aria-label="What to explain" value={q.subject}
        onInput={e => set({subject: e.currentTarget.value})}>
        {subjects.filter(s => byKey || s !== 'the key' || s === q.subject).map(s => <option>{s}</option>)}
      </select>
      {q.subject !== 'the whole group' && <input name="text" aria-label={q.subject} size={14} required value={q.text}
        autocomplete="off" spellcheck={false} onInput={e => set({text: e.currentTarget.value})}/>}
      {q.subject === 'the address' && p.partitions > 1 && <select name="partition" aria-label="Partition"
        value={q.partition} onInput={e => set({partition: Number(e.currentTarget.value)})}>
        {Array.from({length: p.partitions}, (_, n) => <option value={n}>in partition {n}</option>)}
      </select>}
      <button>Explain</button>
    </form>
    <div role="status">
      {answer?.steps && <>
        <ol class="chain">{answer.steps.map(step => <Step step={step}/>)}</ol>
        <Hint>Asked at <Time at={answer.at}/>.</Hint>
      </>}
      {answer?.problem && <p class="problem"><ProblemText problem={answer.problem}/></p>}
      {answer && !answer.steps && !answer.problem && <p class="hint loading">Loading…</p>}
    </div>
    {answer && <Command cli={answer.cli}/>}
  </Section>;
}
