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
import {usePoll} from '../poll';
import {queueHref} from '../route';
import {Act} from '../ui/dialog';
import {Bad, Command, Hint, Loaded, Prose, Section, Unit, Unknown, UserText, Warn} from '../ui/parts';
import {count, oldest} from '../ui/stats';
import {Table} from '../ui/table';

/** The group in each of its partitions. */
export const partsOf = (g: Group): Group[] => g.partitions.length > 0 ? g.partitions : [g];

function GroupState({group, report, atHome}: {group: Group; report: GetQueueStatsResponse; atHome: boolean}) {
  if (report.stats?.state === QueueState.STOPPED) return <Bad>a partition stands still</Bad>;
  const parked = partsOf(group).find(part => part.parked)?.parked;
  if (parked) return <Bad>dead letters wait for {parked.deadLetterQueue}: <Prose text={parked.text}/></Bad>;
  if (group.config?.paused) return <Warn>paused</Warn>;
  if (report.queue?.options?.paused) return <Warn>the queue is paused</Warn>;
  if (!atHome) return <Warn>its home has not reported</Warn>;
  if (group.account?.lookAheadFull) return <Warn>stuck messages hold up all others</Warn>;
  if (partsOf(group).some(part => part.inFlight > 0 && part.inFlight >= (part.config?.maxInFlight ?? 0))) {
    return <Warn>at its in-flight limit</Warn>;
  }
  if (group.account?.throttled) return <>{num(group.account.throttled)} wait for a limit or a hold</>;
  if (group.inFlight > 0) return <>consumers are at work</>;
  if (group.waitingReceives > 0) return <>consumers ask for messages</>;
  if (group.unfinished === 0n) return <>nothing to do</>;
  return <>{group.account?.ready === 0n ? 'nothing is ready yet' : 'no consumer asks right now'}</>;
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
  // A sum that lacks a partition or a home is not the group's figure.
  const whole = report.stats?.load !== undefined;
  const atHome = (g: Group) => whole && partsOf(g).every(part => !report.unreportedHosts.includes(part.homeHost));
  const summed = (value?: bigint) => whole ? value : undefined;
  const divided = (g: Group, state: 'ready' | 'blocked') => {
    const n = atHome(g) ? g.account?.[state] : undefined;
    return <>{n && g.account?.estimated ? 'about ' : ''}{count(n)}</>;
  };
  return <Section title="Groups" acts={<div class="acts">
    {may(fleet, 'consume', queue) && <Act kind="plain" action={() => tryFilter(queue)}>Try a filter</Act>}
    {admin && <Act kind="plain" action={() => createGroup(queue)}>Create a group</Act>}
  </div>}>
    <Table label="Groups" rows={report.groups} id={g => g.name}
      empty={whole ? 'The queue has no group yet. The first receive creates the group $default.' : <Unknown/>}
      columns={[
        {title: 'Group', class: 'name', cell: g => g.name},
        {title: 'Unfinished', class: 'n', cell: g => whole ? num(g.unfinished) : <Unknown/>},
        {title: 'Ready', class: 'n', cell: g => divided(g, 'ready')},
        {title: 'In flight', class: 'n', cell: g => count(atHome(g) ? g.inFlight : undefined)},
        {title: 'Retrying', class: 'n', cell: g => count(summed(g.account?.retrying))},
        {title: 'Delayed', class: 'n', cell: g => count(summed(g.account?.delayed))},
        {title: 'Blocked', class: 'n', cell: g => divided(g, 'blocked')},
        {title: 'Dead', class: 'n', cell: g => whole && g.dead
          ? <a href={queueHref(queue, 'dead', {group: g.name})}>{num(g.dead)}</a> : count(summed(g.dead))},
        {title: 'Oldest', class: 'n', cell: g => oldest(summed(g.oldestAgeMs))},
        {title: 'State', class: 'text long',
          cell: g => <>
            <GroupState group={g} report={report} atHome={atHome(g)}/><Dispatch group={g} whole={whole}/>
          </>},
        admin && {title: 'Actions', class: 'n actions',
          cell: g => <GroupActions queue={queue} group={g} partitions={report.partitions.length}/>},
      ]}/>
    {kept > 0 && <Hint>The queue keeps {plural(kept, 'message')} that no filter has matched.</Hint>}
    {unmatched > 0 && <Hint>The queue has removed {plural(unmatched, 'message')} that no filter matched.</Hint>}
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
        empty="No home reports a consumer that holds a message." columns={[
          {title: 'Consumer', class: 'text', cell: ({consumer: c}) => <>
            {c.name ? <UserText text={c.name}/> : <Unit>without a name</Unit>}{c.active && <Unit>active</Unit>}
          </>},
          {title: 'Group', class: 'text minor', cell: r => r.group},
          {title: 'Holds', class: 'n', cell: r => num(r.consumer.inFlight)},
          {title: 'Oldest held for', class: 'n', cell: r => <OldestLease consumer={r.consumer} of="heldMs"/>},
          {title: 'Its lease ends in', class: 'n minor', cell: r => <OldestLease consumer={r.consumer} of="leftMs"/>},
          admin && {title: 'Actions', class: 'n', cell: ({group, consumer: c}) =>
            (c.name ? c.inFlight : c.messages.length) > 0 &&
              <Act kind="plain" action={() => releaseConsumer(queue, group, c)}>Release</Act>},
        ]}/>
      {busy[0] && (rows.length > shownConsumers || busy.length > askedGroups) && <>
        <Hint>These hold the most. This command lists all consumers of a group:</Hint>
        <Command cli={{verb: 'group consumers', args: [queue.name, busy[0].name], tenant: queue.tenant}}/>
      </>}
    </>}</Loaded>
    {waiting > 0 && <Hint>Receives that wait for a message: {num(waiting)}.</Hint>}
  </Section>;
}
