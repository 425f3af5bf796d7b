import {type GetQueueStatsResponse, QueueState} from '../../gen/tierq/v1/monitor_pb';
import type {Consumer, Group} from '../../gen/tierq/v1/tierq_pb';
import {tryFilter} from '../actions/filter';
import {configureGroup, createGroup, deleteGroup, pauseGroup, resetGroup} from '../actions/group';
import {limitsText} from '../actions/limits';
import {releaseConsumer} from '../actions/message';
import {api, of, type QueueRef} from '../api';
import {filterLines} from '../filter';
import {may, useFleet} from '../fleet';
import {age, num, plural} from '../format';
import {atHome, isEstimate, lengthOf, listTitles, movedBy, partsOf} from '../lists';
import {usePoll} from '../poll';
import {listHref} from '../route';
import {Act} from '../ui/dialog';
import {Bad, Command, Hint, Loaded, Prose, Section, Unit, Unknown, UserText, Warn} from '../ui/parts';
import {DeadLink, linked, oldest} from '../ui/stats';
import {Table} from '../ui/table';

function GroupState({group, report}: {group: Group; report: GetQueueStatsResponse}) {
  if (report.stats?.state === QueueState.STOPPED) return <Bad>a partition is unavailable</Bad>;
  const parked = partsOf(group).find(part => part.parked)?.parked;
  if (parked) return <Bad>dead letters wait for {parked.deadLetterQueue}: <Prose text={parked.text}/></Bad>;
  if (group.config?.paused) return <Warn>paused</Warn>;
  if (report.queue?.options?.paused) return <Warn>the queue is paused</Warn>;
  if (!atHome(group, report)) return <Warn>its home host has not reported</Warn>;
  if (group.account?.lookAheadFull) return <Warn>stuck messages block all others</Warn>;
  if (partsOf(group).some(part => part.inFlight > 0 && part.inFlight >= (part.config?.maxInFlight ?? 0))) {
    return <Warn>at its in-flight limit</Warn>;
  }
  const {ready = 0n, throttled = 0n} = group.account ?? {};
  const unattended = ready > throttled && group.inFlight === 0n && group.waitingReceives === 0n;
  if (throttled > 0 && !unattended) return <>{plural(throttled, 'is', 'are')} throttled by a limit or a hold</>;
  if (group.inFlight > 0) return <>consumers are working</>;
  if (group.waitingReceives > 0) return <>consumers are waiting for messages</>;
  if (group.unfinished === 0n) return <>nothing to do</>;
  return <>{group.account?.ready === 0n ? 'nothing is ready yet' : 'no consumer is receiving'}</>;
}

/** The group's filter and limits, and its unfinished messages by priority. */
function Dispatch({group, whole}: {group: Group; whole: boolean}) {
  const limits = limitsText(group.config?.limits);
  const priorities = Object.entries(whole ? group.account?.byPriority ?? {} : {}).reverse();
  const filter = filterLines(group.config?.filter).join(' or ');
  return <>
    {filter && <small class="line">
      Filter: <UserText text={filter}/>{whole && `; ${num(group.skipped)} skipped`}
    </small>}
    {limits && <small class="line">Limits: {limits}</small>}
    {priorities.length > 0 &&
      <small class="line">{priorities.map(([p, n]) => `${num(n)} of priority ${p}`).join(', ')}</small>}
  </>;
}

function GroupActions({queue, group, partitions}: {queue: QueueRef; group: Group; partitions: number}) {
  const paused = group.config?.paused ?? false;
  return <>
    <Act kind="plain" action={() => pauseGroup(queue, group.name, !paused)}>{paused ? 'Resume' : 'Pause'}</Act>
    <Act kind="plain" action={() => configureGroup(queue, group)}>Configure</Act>
    <Act kind="plain danger" action={() => resetGroup(queue, group.name, partitions)}>Reset</Act>
    <Act kind="plain danger" action={() => deleteGroup(queue, group.name)}>Delete</Act>
  </>;
}

export function Groups({queue, report}: {queue: QueueRef; report: GetQueueStatsResponse}) {
  const fleet = useFleet();
  const [admin, unmatched] = [may(fleet, 'admin', queue), report.queue?.unmatched ?? 0n];
  const kept = (report.queue?.partitions ?? []).reduce((sum, partition) => sum + partition.unmatchedKept, 0n);
  const whole = report.stats?.load !== undefined;
  const listed = (list: string) => ({title: listTitles.get(list), class: 'n', cell: (g: Group) => {
    const n = lengthOf(list, g, report);
    if (n === 0n && list === 'backlog') return '0';
    return <>{n && isEstimate(list, g) ? 'about ' : ''}{linked(n, listHref(queue, list, {group: g.name}))}</>;
  }});
  const moved = (g: Group) =>
    report.stats?.deadLetterQueues.filter(name => movedBy(g) > 0 && name === g.config?.deadLetterQueue) ?? [];
  return <Section title="Groups" acts={<div class="acts">
    {may(fleet, 'consume', queue) && <Act kind="plain" action={() => tryFilter(queue)}>Try a filter</Act>}
    {admin && <Act kind="plain" action={() => createGroup(queue)}>Create a group</Act>}
  </div>}>
    <Table label="Groups" rows={report.groups} id={g => g.name}
      empty={whole ? 'The queue has no group yet. The first receive creates the group $default.' : <Unknown/>}
      columns={[
        {title: 'Group', class: 'name', cell: g => g.name},
        ...['backlog', 'ready', 'in-flight', 'retrying', 'delayed', 'blocked'].map(listed),
        {title: 'Dead', class: 'n', cell: g => <DeadLink dead={lengthOf('dead', g, report)} moved={moved(g)}
          href={listHref(queue, 'dead', {group: g.name})}/>},
        {title: 'Oldest', class: 'n', cell: g => oldest(whole ? g.oldestAgeMs : undefined)},
        {title: 'State', class: 'text long',
          cell: g => <>
            <GroupState group={g} report={report}/><Dispatch group={g} whole={whole}/>
          </>},
        admin && {title: 'Actions', class: 'n actions',
          cell: g => <GroupActions queue={queue} group={g} partitions={report.partitions.length}/>},
      ]}/>
    {kept > 0 && <Hint>The queue keeps {plural(kept, 'message')} that no filter has matched.</Hint>}
    {unmatched > 0 && <Hint>The queue has removed {plural(unmatched, 'message')} that no filter matched.</Hint>}
  </Section>;
}

const ends = [['Stored', 'stored'], ['Acked', 'acked'], ['Dead', 'dead'], ['Expired', 'expired'],
  ['Dropped', 'dropped'], ['Removed', 'removed'], ['Skipped', 'skipped'], ['Unfinished', 'unfinished']] as const;

/** What has become of each group's messages. The counts need a report from every partition. */
export function Outcomes({report}: {report: GetQueueStatsResponse}) {
  const lost = (report.queue?.partitions ?? []).reduce((sum, partition) => sum + partition.lostWithoutGroup, 0n);
  const count = (g: Group, end: typeof ends[number][1]) => {
    if (!g.ends || !report.stats?.load) return <Unknown/>;
    const alarming = g.lostLately && g.ends[end] > 0 && (end === 'expired' || end === 'dropped');
    return alarming ? <Warn>{num(g.ends[end])}</Warn> : num(g.ends[end]);
  };
  return (report.groups.length > 0 || lost > 0) && <Section title="Outcomes">
    {report.groups.length > 0 && <>
      <Table label="Outcomes" rows={report.groups} id={g => g.name} empty="" columns={[
        {title: 'Group', class: 'name', cell: g => g.name},
        ...ends.map(([title, end]) => ({title, class: 'n', cell: (g: Group) => count(g, end)})),
      ]}/>
      <Hint>Stored is the sum of the other columns. The counts begin at the group's creation or last reset.</Hint>
    </>}
    {lost > 0 && <Hint>The queue has expired or dropped {plural(lost, 'message')} while it had no group.</Hint>}
  </Section>;
}

/** Each group costs a call, so only the busiest are asked. */
const askedGroups = 4;
const shownConsumers = 20;

/** The consumer's oldest lease. A home lists only so many messages, so a consumer may have none. */
function OldestLease({consumer, of: time}: {consumer: Consumer; of: 'heldMs' | 'leftMs'}) {
  const lease = consumer.messages.toSorted((a, b) => Number(b.heldMs - a.heldMs)).at(0);
  return lease ? <>{age(lease[time])}</> : consumer.inFlight > 0 ? <Unknown/> : null;
}

export function Consumers({queue, groups}: {queue: QueueRef; groups: Group[]}) {
  const busy = groups.filter(g => g.inFlight > 0).sort((a, b) => Number(b.inFlight - a.inFlight));
  const poll = usePoll(queue, async o => {
    const rows = [];
    for (const {name: group} of busy.slice(0, askedGroups)) {
      const {consumers} = await api.admin.listConsumers({queue: queue.name, group, withMessages: true}, of(queue, o));
      rows.push(...consumers.map(consumer => ({group, consumer})));
    }
    return rows.sort((a, b) => Number(b.consumer.inFlight - a.consumer.inFlight));
  });
  const admin = may(useFleet(), 'admin', queue);
  const waiting = groups.reduce((sum, g) => sum + g.waitingReceives, 0n);
  return <Section title="Consumers">
    <Loaded poll={poll}>{rows => <>
      <Table label="Consumers" rows={rows.slice(0, shownConsumers)} id={r => `${r.group}/${r.consumer.name}`}
        empty="No consumer has a message in flight." columns={[
          {title: 'Consumer', class: 'text', cell: ({consumer: c}) => <>
            {c.name ? <UserText text={c.name}/> : <Unit>without a name</Unit>}{c.active && <Unit>active</Unit>}
          </>},
          {title: 'Group', class: 'text minor', cell: r => r.group},
          {title: 'In flight', class: 'n', cell: ({group, consumer: c}) =>
            linked(c.inFlight, listHref(queue, 'in-flight', {group, consumer: c.name}))},
          {title: 'Oldest lease', class: 'n', cell: r => <OldestLease consumer={r.consumer} of="heldMs"/>},
          {title: 'Ends in', class: 'n minor', cell: r => <OldestLease consumer={r.consumer} of="leftMs"/>},
          admin && {title: 'Actions', class: 'n', cell: ({group, consumer: c}) =>
            (c.name ? c.inFlight : c.messages.length) > 0 &&
              <Act kind="plain" action={() => releaseConsumer(queue, group, c)}>Release</Act>},
        ]}/>
      {busy[0] && (rows.length > shownConsumers || busy.length > askedGroups) && <>
        <Hint>These are the busiest consumers. This command lists all consumers of a group:</Hint>
        <Command cli={{verb: 'group consumers', args: [queue.name, busy[0].name], tenant: queue.tenant}}/>
      </>}
    </>}</Loaded>
    {waiting > 0 && <Hint>Receive calls that are waiting for a message: {num(waiting)}.</Hint>}
  </Section>;
}
