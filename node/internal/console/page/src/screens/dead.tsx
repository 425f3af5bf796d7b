import {useLayoutEffect, useState} from 'preact/hooks';

import type {DeadReason} from '../../gen/tierq/v1/monitor_pb';
import type {Group} from '../../gen/tierq/v1/tierq_pb';
import type {Selection} from '../actions/dead';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num, plural} from '../format';
import {current, usePoll} from '../poll';
import {changed, replace} from '../route';
import {addressColumn, Bytes, MessageDetail, messageId} from '../ui/message';
import {Hint, Loaded, QueueLink, Section, Time, Unit, UserText} from '../ui/parts';
import {Pager, RowButton, Table, useCursors} from '../ui/table';
import {messagesOnAPage, type Place, turn} from './browse';
import {QueuePicker} from './picker';
import {useQueueStats} from './queue';
import {Redrive} from './redrive';

const Reason = ({text}: {text: string}) => text ? <UserText text={text}/> : <Unit>without a reason</Unit>;

/** Changes whenever a dead letter comes or goes. */
const versionOf = (g: Group) => `${g.dead} ${g.deadTotal}`;

function Letters({selection, group}: {selection: Selection; group: Group}) {
  const {queue, reason} = selection;
  const cursors = useCursors<Place>();
  const [openId, setOpen] = useState('');
  const request = {queue: queue.name, group: group.name, reasonPrefix: reason, ...cursors.at, limit: messagesOnAPage};
  const poll = usePoll(request, o => api.groups.listDeadLetters(request, of(queue, o)), {version: versionOf(group)});
  return <Section title="The dead letters"><Loaded poll={poll}>{page => {
    const open = page.deadLetters.find(m => messageId(m) === openId) ?? page.deadLetters[0];
    return <div class="cols even">
      <div>
        <Table label="Dead letters" class="picks" rows={page.deadLetters} id={messageId} selected={open}
          empty="None is on this page." columns={[
            addressColumn(open, setOpen, group.partitions.length),
            {title: 'Died', class: 'whole', cell: m => <Time at={m.deadUnixMs}/>},
            {title: 'Body', class: 'clip body', cell: m => <Bytes data={m.body}/>},
          ]}/>
        <Pager back={cursors.back} next={turn(cursors.go, page)}/>
      </div>
      {open && <MessageDetail message={open} facts={[
        ['Reason', <Reason text={open.reason}/>],
        ['Attempts', num(open.attempts)],
        ['First failure', open.firstFailureUnixMs > 0 && <Time at={open.firstFailureUnixMs}/>],
        ['To the dead-letter queue', open.exportState],
      ]}/>}
    </div>;
  }}</Loaded></Section>;
}

function GroupDead({queue, group}: {queue: QueueRef; group: Group}) {
  const admin = may(useFleet(), 'admin');
  const [reason, setReason] = useState('');
  const request = {queue: queue.name, group: group.name};
  const poll = usePoll(request, o => api.monitor.listDeadReasons(request, of(queue, o)),
    {version: versionOf(group), everyMs: group.dead > 10_000 ? 15_000 : 1000, timeoutMs: 15_000});
  const selection = {queue, group: group.name, reason};
  // The fleet selects by the start of a reason, so a reason also takes the reasons that begin with it.
  const wider = reason ? current(poll)?.reasons.filter(r => r.reason !== reason && r.reason.startsWith(reason)) : [];
  const pick = (r: DeadReason) => r.reason
    ? <RowButton pressed={r.reason === reason} onClick={() => setReason(r.reason === reason ? '' : r.reason)}>
      <Reason text={r.reason}/></RowButton>
    : <Reason text=""/>;
  return <>
    <Section title={<>Why they died in <QueueLink queue={queue}/><Unit>group {group.name}</Unit></>}>
      <Loaded poll={poll}>{({reasons, other, counted, incomplete}) => <>
        <Table label="Reasons" class="picks reasons" rows={reasons} id={r => r.reason}
          selected={reason ? reasons.find(r => r.reason === reason) : undefined} empty="The group has no dead letters."
          columns={[
            {title: 'Reason', class: 'text', cell: pick},
            {title: 'Messages', class: 'n', cell: r => num(r.count)},
            {title: 'Attempts', class: 'n minor', cell: r => num(r.maxAttempts)},
            {title: 'First', class: 'whole minor', cell: r => <Time at={r.firstUnixMs}/>},
            {title: 'Last', class: 'whole', cell: r => <Time at={r.lastUnixMs}/>},
          ]}/>
        {other > 0 && <Hint>{plural(other, 'more has a rarer reason', 'more have rarer reasons')}.</Hint>}
        {incomplete && <Hint>Only the first {num(counted)} of {num(group.dead)} dead letters are counted.</Hint>}
      </>}</Loaded>
    </Section>
    <Section title={reason ? <>Reasons that begin with “<UserText text={reason}/>”</> : 'All reasons'}
      acts={reason && <button type="button" class="plain" onClick={() => setReason('')}>Take all reasons</button>}>
      {wider?.length ? <Hint>This includes {plural(wider.length, 'longer reason')} of the list.</Hint> : null}
      {admin ? <Redrive selection={selection}/> : <Hint>A redrive takes a token with the role admin.</Hint>}
    </Section>
    {group.dead > 0 && <Letters key={reason} selection={selection} group={group}/>}
  </>;
}

function QueueDead({queue, name}: {queue: QueueRef; name: string}) {
  const poll = useQueueStats(queue);
  const most = name ? undefined : poll.data?.groups.toSorted((a, b) => Number(b.dead - a.dead))[0]?.name;
  useLayoutEffect(() => {
    if (most) replace(changed({group: most}));
  }, [most]);
  return <Loaded poll={poll}>{({groups}) => {
    const group = groups.find(g => g.name === name);
    return <>
      {groups.length > 1 && <nav class="views" aria-label="Groups">{groups.map(g =>
        <a href={changed({group: g.name})} aria-current={g === group || undefined}>
          {g.name}<Unit>{num(g.dead)}</Unit>
        </a>)}
      </nav>}
      {group ? <GroupDead key={name} queue={queue} group={group}/>
        : !most && <p class="empty">No host reports such a group in <QueueLink queue={queue}/>.</p>}
    </>;
  }}</Loaded>;
}

export function Dead({queue, group}: {queue?: QueueRef; group: string}) {
  return <QueuePicker kind="dead" queue={queue}>{open => <QueueDead queue={open} name={group}/>}</QueuePicker>;
}
