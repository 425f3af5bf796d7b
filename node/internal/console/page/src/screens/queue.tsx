import type {GetQueueStatsResponse, QueueLoad} from '../../gen/tierq/v1/monitor_pb';
import {Durability, type Group, Ordering, type Queue as QueueInfo, QueueMode} from '../../gen/tierq/v1/tierq_pb';
import {cancelLayout, changeLayout} from '../actions/layout';
import {configureQueue, deleteQueue, pauseQueue, purgeQueue} from '../actions/queue';
import {putSchedule} from '../actions/schedule';
import {send} from '../actions/send';
import {api, of, type QueueRef} from '../api';
import {concernsOf} from '../concerns';
import {may, useFleet} from '../fleet';
import {age, bytes, layoutText, num, plural, sentence, short} from '../format';
import {usePoll} from '../poll';
import {queueHref} from '../route';
import {Act} from '../ui/dialog';
import {Cards, headingOf} from '../ui/findings';
import {History} from '../ui/history';
import {Hint, Loaded, QueueName, Section, Unknown} from '../ui/parts';
import {SQSAttributes} from '../ui/sqs';
import {Browse} from './browse';
import {Explain} from './explain';
import {Consumers, Groups} from './groups';
import {Partitions} from './partitions';
import {Schedules} from './schedules';
import {FindButton} from './searchform';

function kindOf(info: QueueInfo): string {
  const {options, partitions, growingTo, partitionsChanging: left} = info;
  return sentence([
    `a ${options?.mode === QueueMode.LOG ? 'log' : 'work queue'} of ${plural(partitions.length, 'partition')}`,
    growingTo > 0 && `growing to ${growingTo}`,
    left > 0 && `changing to ${layoutText(info)} with ${plural(left, 'partition')} left`,
    options?.ordering === Ordering.KEY && 'in order by key',
    options?.durability === Durability.STRICT && 'with strict durability',
  ].filter(Boolean).join(', '));
}

/** A message counts once for each group. Without a group nobody counts which of the delayed messages are due. */
function delayedOf(groups: Group[], load?: QueueLoad): [title: string, count?: bigint] {
  if (groups.length === 0) return [load?.delayed ? 'With a delay' : 'Delayed', load?.delayed];
  const known = load && groups.every(g => g.account);
  return ['Delayed', known ? groups.reduce((sum, g) => sum + (g.account?.delayed ?? 0n), 0n) : undefined];
}

function Figures({queue, load, groups}: {queue: QueueRef; load?: QueueLoad; groups: Group[]}) {
  const [delayedTitle, delayed] = delayedOf(groups, load);
  const known = <T, >(value: T | undefined, format: (value: T) => string) =>
    value === undefined ? <Unknown/> : format(value);
  const linked = (value: bigint | undefined, screen: string) =>
    value ? <a href={queueHref(queue, screen)}>{num(value)}</a> : known(value, num);
  const figures = {
    'Backlog': known(load?.waiting, num),
    'Oldest': known(load?.oldestAgeMs, ms => ms ? age(ms) : 'none'),
    'In flight': known(load?.inFlight, num),
    'In/s': known(load?.inPerSecond, short),
    'Out/s': known(load?.outPerSecond, short),
    [delayedTitle]: linked(delayed, 'delayed'),
    'Dead': linked(load?.dead, 'dead'),
    'Stored': known(load?.bytes, bytes),
  };
  return <dl class="figures">{Object.entries(figures).map(([name, value]) =>
    <div><dt>{name}</dt><dd data-figure={name}>{value}</dd></div>)}
  </dl>;
}

function Actions({queue, info}: {queue: QueueRef; info: QueueInfo}) {
  const fleet = useFleet();
  const paused = info.options?.paused ?? false;
  return <div class="acts">
    {may(fleet, 'produce', queue) && <Act kind="main" action={() => send(queue)}>Send a message</Act>}
    {may(fleet, 'consume', queue) && <FindButton/>}
    {may(fleet, 'admin', queue) ? <>
      <Act action={() => pauseQueue(queue, !paused)}>{paused ? 'Resume deliveries' : 'Pause deliveries'}</Act>
      <Act action={() => configureQueue(queue, info)}>Configure</Act>
      <Act action={() => putSchedule(queue)}>Create a schedule</Act>
      <Act action={() => changeLayout(queue, info)}>Change the layout</Act>
      {info.partitionsChanging > 0 && <Act action={() => cancelLayout(queue)}>Take the change back</Act>}
      <Act kind="danger" action={() => purgeQueue(queue)}>Purge</Act>
      <Act kind="danger" action={() => deleteQueue(queue)}>Delete</Act>
    </> : <Hint>Changes to the queue take a token with the role admin.</Hint>}
  </div>;
}

function Body({queue, report}: {queue: QueueRef; report: GetQueueStatsResponse}) {
  const reads = may(useFleet(), 'consume', queue);
  const {stats, queue: info, groups, cards} = report;
  if (!stats || !info) return null;
  const partitions = info.partitions.length;
  return <>
    <div class="say">
      <p>{kindOf(info)} {concernsOf(stats).map(c => c.text).join(' ')}</p>
      <Actions queue={queue} info={info}/>
    </div>
    <Figures queue={queue} load={stats.load} groups={groups}/>
    {cards.length > 0 && <Section title={headingOf(cards)}><Cards cards={cards}/></Section>}
    <History queue={queue}/>
    <Groups queue={queue} report={report}/>
    {reads && info.schedules > 0 && <Schedules queue={queue}/>}
    {reads && groups.length > 0 && <div class="cols even">
      <Explain queue={queue} groups={groups} partitions={partitions} keyed={info.options?.ordering === Ordering.KEY}/>
      <Consumers queue={queue} groups={groups}/>
    </div>}
    <Partitions queue={queue} report={report}/>
    <SQSAttributes attributes={report.sqsAttributes}/>
    {reads && <Browse key={String(info.id)} queue={queue} partitions={partitions} stored={stats.load?.messages}
      groups={groups.map(g => g.name)}/>}
  </>;
}

export function useQueueStats(queue: QueueRef) {
  return usePoll(queue, o => api.monitor.getQueueStats({queue: queue.name}, of(queue, o)), {everyMs: 1000});
}

export function Queue({queue}: {queue: QueueRef}) {
  const poll = useQueueStats(queue);
  return <>
    <p class="path"><a href="#/queues">Queues</a></p>
    <h1 class="mono"><QueueName queue={queue}/></h1>
    <Loaded poll={poll}>{report => <Body queue={queue} report={report}/>}</Loaded>
  </>;
}
