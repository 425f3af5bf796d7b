import {useState} from 'preact/hooks';

import {type FoundMessage, MessageState} from '../../gen/tierq/v1/message_pb';
import type {BrowsedMessage, Group} from '../../gen/tierq/v1/tierq_pb';
import {cancelDelayed, rescheduleDelayed} from '../actions/delayed';
import {actOnMessages, type Verb} from '../actions/message';
import type {QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {age, num, plural} from '../format';
import {refreshAll} from '../poll';
import {cheapSearch, messagesOnAPage, type Place, type Run, type Search, states, useSearch} from '../search';
import {Act} from '../ui/dialog';
import {
  addressColumn, bodyColumn, errorColumn, headerOf, jobFact, keyColumn, kindColumn, MessageDetail, messageId,
} from '../ui/message';
import {Command, Hint, ProblemText, Time, Unit, UserText} from '../ui/parts';
import {selectColumn, useSelection} from '../ui/select';
import {Pager, Table, useCursors} from '../ui/table';

type Row = Omit<FoundMessage, 'message' | '$typeName'> & BrowsedMessage;

/** A message of a dead-letter queue tells its last error in its headers. */
function rowOf({message: m, ...standing}: FoundMessage): Row | [] {
  if (!m) return [];
  return {...standing, ...m, reason: standing.attempts > 0 ? standing.reason
    : standing.reason || headerOf(m, 'tierq-dead-reason')};
}

function Status({run: {running, progress, searched, next, found}, stop}: {run: Run; stop: () => void}) {
  const end = running ? '…' : !next ? ', to the end.' : found.length < messagesOnAPage ? '. Next continues.' : '.';
  return <div class="searching">
    <p role="status" class="hint">{plural(searched, 'message')} searched{end}</p>
    {running && <>
      <progress value={progress} aria-label="Searched"/>
      <button type="button" class="plain" onClick={stop}>Stop</button>
    </>}
    {!running && searched > cheapSearch && <button type="button" class="plain" onClick={refreshAll}>Refresh</button>}
  </div>;
}

const buttons: Record<Verb, string> = {retry: 'Retry now', redrive: 'Redrive', bury: 'Dead-letter', remove: 'Remove'};

function verbsOf(state: MessageState): Verb[] {
  switch (state) {
    case MessageState.RETRYING: return ['retry', 'bury', 'remove'];
    case MessageState.DEAD: return ['redrive', 'remove'];
    case MessageState.DELAYED: return ['remove'];
    case MessageState.UNSPECIFIED: case MessageState.FINISHED: return [];
    default: return ['bury', 'remove'];
  }
}

const tones: Partial<Record<MessageState, string>> = {
  [MessageState.RETRYING]: 'warn', [MessageState.DEAD]: 'bad', [MessageState.IN_FLIGHT]: 'busy',
};

function NextTry({m}: {m: Row}) {
  const now = useFleet().nowUnixMs;
  const at = m.state === MessageState.RETRYING ? m.notBeforeUnixMs : m.visibleUnixMs;
  return at > now ? <>in {age(at - now < 1000 ? 1000 : at - now)}</> : m.state === MessageState.RETRYING && <>now</>;
}

interface Props {
  queue: QueueRef;
  partitions: number;
  group?: Group;
  search: Search;
  /** The search has conditions beside the state. */
  searching: boolean;
  /** As in Live. */
  version: string;
  total?: number;
}

function Detail({m, queue, partitions, search: {group}}: Props & {m: Row}) {
  return <MessageDetail queue={queue} message={m} facts={[
    jobFact(queue, m),
    ['State', m.state !== MessageState.UNSPECIFIED && `${states.get(m.state) ?? ''} in ${group}`],
    ['Leased by', m.consumer && <UserText text={m.consumer}/>],
    ['Failed attempts', m.attempts > 0 && num(m.attempts)],
    ['Last error', m.reason && <UserText text={m.reason}/>],
    ['Next try', m.notBeforeUnixMs > 0 && <Time at={m.notBeforeUnixMs}/>],
    ['Published', <Time at={m.publishedUnixMs}/>],
    ['Due', m.visibleUnixMs > 0 && <Time at={m.visibleUnixMs}/>],
    ['Expires', m.expiresUnixMs > 0 && <Time at={m.expiresUnixMs}/>],
  ]}>
    <Command cli={{verb: 'browse', args: [queue.name], tenant: queue.tenant,
      flags: {partition: partitions > 1 && m.partition, from: m.address, limit: 1, json: true}}}/>
  </MessageDetail>;
}

function RowActions({m, queue, partitions, search}: Props & {m: Row}) {
  const waits = m.visibleUnixMs > useFleet().nowUnixMs && (m.state === MessageState.DELAYED || !search.group);
  return <>
    {waits && <Act kind="plain" action={() => rescheduleDelayed(queue, m, partitions)}>Reschedule</Act>}
    {waits && !search.group && <Act kind="plain danger" action={() => cancelDelayed(queue, m, partitions)}>Cancel</Act>}
    {verbsOf(m.state).map(verb => <Act kind={verb === 'remove' ? 'plain danger' : 'plain'}
      action={() => actOnMessages(verb, {...search, queue, named: [m]})}>{buttons[verb]}</Act>)}
  </>;
}

function Bulk({ticked, done, queue, search, searching}: Props & {ticked: Row[]; done: () => void}) {
  const {state = ''} = search.flags;
  const named = ticked.length > 0 ? ticked : undefined;
  // The fleet refuses an action on all of these states, and an action knows no first address.
  if (!named && (['ready', 'blocked', 'finished'].includes(String(state)) || search.start || !state && !searching)) {
    return <Hint>Select messages to change several at once.</Hint>;
  }
  const verbs: Verb[] = state === 'dead' ? ['redrive', 'remove'] : state === 'delayed' ? ['bury', 'remove']
    : ['retry', 'bury', 'remove'];
  return <div class="acts" role="group" aria-label="Bulk actions">
    <span>{named ? `${num(named.length)} selected` : searching ? 'All matches' : 'All in this state'}:</span>
    {verbs.map(verb => <Act kind={verb === 'remove' ? 'danger' : undefined}
      action={() => actOnMessages(verb, {...search, queue, named}, done)}>{buttons[verb]}</Act>)}
  </div>;
}

export function Found(p: Props) {
  const {queue, partitions, search, searching, version, total} = p;
  const admin = may(useFleet(), 'admin', queue);
  const grouped = search.group !== '';
  const cursors = useCursors<Place>();
  const [openId, setOpen] = useState('');
  const live = {version, total, held: false};
  const [run, stop] = useSearch(queue, search, cursors.at, live);
  const rows = run.found.flatMap(rowOf);
  const selection = useSelection(rows);
  const open = rows.find(m => messageId(m) === openId);
  live.held = open !== undefined || selection.ticked.length > 0;
  const address = addressColumn(open, id => setOpen(id === openId ? '' : id), partitions);
  const next = run.running || run.problem ? undefined : run.next;
  const most = p.group?.config?.unlimitedAttempts ? 0 : p.group?.config?.maxAttempts;
  const empty = searching ? 'No message matches.' : search.flags.state ? 'No message is in this state.'
    : 'The queue stores no message.';
  return <>
    {(searching || run.searched > cheapSearch) && !run.problem && <Status run={run} stop={stop}/>}
    {run.problem && <p class="problem" role="alert">
      The messages cannot be read now: <ProblemText problem={run.problem}/>
    </p>}
    {rows.length === 0 && run.running && run.searched === 0n ? <p class="hint loading">Loading…</p>
      : (rows.length > 0 || !run.problem) &&
      <Table label="Messages" class="picks jobs" rows={rows} id={messageId} selected={open}
        detail={m => <Detail {...p} m={m}/>} empty={run.running || run.next ? 'No match so far.' : empty} columns={[
          admin && grouped ? selectColumn(selection, address) : address,
          kindColumn(rows),
          grouped && {title: 'State', class: 'whole',
            cell: m => <span class={`badge ${tones[m.state] ?? ''}`}>{states.get(m.state)}</span>},
          grouped && {title: 'Attempts', class: 'whole attempts',
            cell: m => m.attempts > 0 && <>{num(m.attempts)}{Boolean(most) && <Unit>of {most}</Unit>}</>},
          (grouped || rows.some(m => m.reason)) && errorColumn(rows),
          (grouped || rows.some(m => m.visibleUnixMs)) &&
            {title: 'Next try', class: 'whole next', cell: m => <NextTry m={m}/>},
          rows.every(m => !m.reason) && // Errors need the room.
            {title: 'Published', class: 'whole minor', cell: m => <Time at={m.publishedUnixMs}/>},
          keyColumn(rows),
          rows.some(m => m.priority > 0) && {title: 'Priority', class: 'n minor', cell: m => m.priority},
          bodyColumn,
          admin && (grouped || rows.some(m => m.visibleUnixMs)) &&
            {title: 'Actions', class: 'n actions', cell: m => <RowActions {...p} m={m}/>},
        ]}/>}
    {live.held && <Hint>The list stops updating while a message is open or selected.</Hint>}
    <div class="below">
      {admin && grouped && rows.length > 0 && <Bulk {...p} ticked={selection.ticked} done={selection.clear}/>}
      <Pager back={cursors.back} next={next && (() => cursors.go(next))}/>
    </div>
    <Command cli={{verb: 'browse', args: [queue.name], tenant: queue.tenant, flags: {
      group: grouped && search.group, ...search.flags,
      from: search.start?.fromAddress, partition: partitions > 1 && search.start?.fromPartition,
    }}}/>
  </>;
}
