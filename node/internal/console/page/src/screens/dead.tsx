import {useLayoutEffect, useState} from 'preact/hooks';

import type {DeadReason} from '../../gen/tierq/v1/monitor_pb';
import type {Group} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type QueueRef} from '../api';
import {num, plural} from '../format';
import {movedBy} from '../lists';
import {current, usePoll} from '../poll';
import {changed, replace} from '../route';
import {encode} from '../text';
import {Hint, Loaded, QueueLink, Section, Time, Unit, UserText} from '../ui/parts';
import {RowButton, Table} from '../ui/table';
import {Letters, MovedLetters, MovedProblems, Reason, useMoved} from './letters';
import {QueuePicker} from './picker';
import {useQueueStats} from './queue';
import {Redrive, Redrives} from './redrive';

const maxReasonBytes = 255;

/** More reasons would push the actions, and the progress of a redrive, off the screen. */
const firstReasons = 8;

/** Adds up the reasons of two lists, the most frequent first. */
function merged(lists: DeadReason[][]): DeadReason[] {
  const all = new Map<string, DeadReason>();
  for (const r of lists.flat()) {
    const o = all.get(r.reason);
    all.set(r.reason, o ? {
      ...r, count: r.count + o.count, maxAttempts: Math.max(r.maxAttempts, o.maxAttempts),
      firstUnixMs: r.firstUnixMs < o.firstUnixMs ? r.firstUnixMs : o.firstUnixMs,
      lastUnixMs: r.lastUnixMs > o.lastUnixMs ? r.lastUnixMs : o.lastUnixMs,
    } : r);
  }
  return [...all.values()].toSorted((a, b) => Number(b.count - a.count));
}

function Reasons({rows, reason, choose}: {rows: DeadReason[]; reason: string; choose: (reason: string) => void}) {
  const [all, setAll] = useState(false);
  const pick = (r: DeadReason) => r.reason
    ? <RowButton pressed={r.reason === reason} onClick={() => choose(r.reason === reason ? '' : r.reason)}>
      <Reason text={r.reason}/></RowButton>
    : <Reason text=""/>;
  return <>
    <Table label="Errors" class="picks reasons" rows={all ? rows : rows.slice(0, firstReasons)} id={r => r.reason}
      selected={reason ? rows.find(r => r.reason === reason) : undefined} empty="The group has no dead letters."
      columns={[
        {title: 'Error', class: 'text', cell: pick},
        {title: 'Messages', class: 'n', cell: r => num(r.count)},
        {title: 'Attempts', class: 'n minor', cell: r => num(r.maxAttempts)},
        {title: 'First', class: 'whole minor', cell: r => <Time at={r.firstUnixMs}/>},
        {title: 'Last', class: 'whole', cell: r => <Time at={r.lastUnixMs}/>},
      ]}/>
    {rows.length > firstReasons && <button type="button" class="plain" onClick={() => setAll(!all)}>
      {all ? 'Show fewer errors' : `Show all ${num(rows.length)} errors`}
    </button>}
  </>;
}

function GroupDead({queue, group, reason}: {queue: QueueRef; group: Group; reason: string}) {
  const setReason = (to: string) => replace(changed({reason: to}));
  const version = `${group.dead} ${group.deadTotal}`;
  const request = {queue: queue.name, group: group.name};
  const poll = usePoll(request, o => api.monitor.listDeadReasons(request, of(queue, o)),
    {version, everyMs: group.dead > 10_000 ? 15_000 : 1000, timeoutMs: 15_000});
  const there = useMoved(queue, group, true);
  const {from, tasks, counted: moved, some: someMoved, forbidden: inGroupOnly} = there;
  const rows = merged([current(poll)?.reasons ?? [], moved?.reasons ?? []]);
  const selection = {queue, group: group.name, reason, inGroupOnly};
  // The fleet selects by the start of a reason, so a reason also takes the reasons that begin with it.
  const wider = reason ? rows.filter(r => r.reason !== reason && r.reason.startsWith(reason)) : [];
  const tooLong = encode(reason).length > maxReasonBytes;
  return <>
    <Section title={<>Errors in <QueueLink queue={queue}/><Unit>group {group.name}</Unit></>}>
      <Loaded poll={poll}>{({counted, incomplete}) => {
        const other = rows.reduce((n, r) => n - r.count, counted + (moved?.matched ?? 0n));
        return <>
          {from && !moved && rows.length === 0 ? !there.problem && <p class="hint loading">Loading…</p>
            : <Reasons rows={rows} reason={reason} choose={setReason}/>}
          {other > 0 && <Hint>{plural(other, 'more has a rarer error', 'more have rarer errors')}.</Hint>}
          {incomplete && <Hint>Only the first {num(counted)} of {num(group.dead)} dead letters are counted.</Hint>}
        </>;
      }}</Loaded>
      {moved && someMoved && <Hint>
        {plural(moved.matched, 'of these is', 'of these are')} in the dead-letter queue {from}.
        {moved.nextAddress > 0 && ' Only the first part of that queue is counted.'}
      </Hint>}
      <MovedProblems moved={there}/>
    </Section>
    <Section title={<>Redrive or remove {reason ? <>by the error “<UserText text={reason}/>”</> : 'all of them'}</>}
      acts={reason && <button type="button" class="plain" onClick={() => setReason('')}>Select all errors</button>}>
      <label class="field prefix">
        <span>Error begins with</span>
        <input name="reason" value={reason} autocomplete="off" autocapitalize="off" spellcheck={false}
          onInput={e => setReason(e.currentTarget.value)}/>
      </label>
      {wider.length > 0 && <Hint>This includes {plural(wider.length, 'longer error')} of the list.</Hint>}
      {tooLong ? <p class="problem" role="alert">Error begins with: use at most {maxReasonBytes} bytes.</p>
        : <Redrive selection={selection} inGroup={group.dead > 0} moved={someMoved}/>}
      <Redrives queue={queue} tasks={tasks}/>
    </Section>
    {!tooLong && <div key={reason}>
      {group.dead > 0 && <Letters selection={selection} group={group} version={version}/>}
      {someMoved && from && <MovedLetters selection={selection} group={group} version={there.version} from={from}/>}
    </div>}
  </>;
}

function QueueDead({queue, params}: {queue: QueueRef; params: URLSearchParams}) {
  const name = params.get('group') ?? '';
  const poll = useQueueStats(queue);
  const most = name ? undefined
    : poll.data?.groups.toSorted((a, b) => Number(b.dead - a.dead || movedBy(b) - movedBy(a)))[0]?.name;
  useLayoutEffect(() => {
    if (most) replace(changed({group: most}));
  }, [most]);
  return <Loaded poll={poll}>{({groups}) => {
    const group = groups.find(g => g.name === name);
    return <>
      {groups.length > 1 && <nav class="views" aria-label="Groups">{groups.map(g =>
        <a href={changed({group: g.name, reason: ''})} aria-current={g === group || undefined}>
          {g.name}<Unit>{movedBy(g) === 0n ? num(g.dead) : g.dead > 0 ? `${num(g.dead)} + DLQ` : 'DLQ'}</Unit>
        </a>)}
      </nav>}
      {group ? <GroupDead key={name} queue={queue} group={group} reason={params.get('reason') ?? ''}/>
        : !most && <p class="empty">No host reports such a group in <QueueLink queue={queue}/>.</p>}
    </>;
  }}</Loaded>;
}

export function Dead({queue, params}: {queue?: QueueRef; params: URLSearchParams}) {
  return <QueuePicker kind="dead" queue={queue} search={params.get('find') ?? ''}>
    {open => <QueueDead queue={open} params={params}/>}
  </QueuePicker>;
}
