import type {Card, GetQueueStatsResponse, QueueLoad, QueueStats} from '../../gen/tierq/v1/monitor_pb';
import {Durability, type Group, Ordering, type Queue as QueueInfo, QueueMode} from '../../gen/tierq/v1/tierq_pb';
import {configureQueue, deleteQueue, pauseQueue, purgeQueue} from '../actions/queue';
import {send} from '../actions/send';
import {api, of, type QueueRef} from '../api';
import {concernsOf} from '../concerns';
import {may, useFleet} from '../fleet';
import {age, bytes, layoutText, num, plural, sentence, short} from '../format';
import {current, usePoll} from '../poll';
import {listHref, queueHref} from '../route';
import {Act} from '../ui/dialog';
import {Cards, headingOf} from '../ui/findings';
import {History} from '../ui/history';
import {Hint, joined, Loaded, QueueName, Tabs, Unknown} from '../ui/parts';
import {SQSAttributes} from '../ui/sqs';
import {DeadCount} from '../ui/stats';
import {Explain} from './explain';
import {Consumers, Groups, Outcomes} from './groups';
import {Holds} from './holds';
import {Messages} from './messages';
import {Partitions} from './partitions';
import {QueueSchedules} from './schedules';

function kindOf(info: QueueInfo): string {
  const {options, partitions, growingTo, partitionsChanging: left} = info;
  return sentence([
    `a ${options?.mode === QueueMode.LOG ? 'log' : 'work queue'} with ${plural(partitions.length, 'partition')}`,
    growingTo > 0 && `growing to ${growingTo}`,
    left > 0 && `changing to ${layoutText(info)} with ${plural(left, 'partition')} left`,
    options?.ordering === Ordering.KEY && 'ordered by key',
    options?.durability === Durability.STRICT && 'with strict durability',
  ].filter(Boolean).join(', '));
}

/** A message counts once for each group. Without a group nobody counts which of the delayed messages are due. */
function delayedOf(groups: Group[], load?: QueueLoad): [title: string, count?: bigint] {
  if (groups.length === 0) return [load?.delayed ? 'With a delay' : 'Delayed', load?.delayed];
  const known = load && groups.every(g => g.account);
  return ['Delayed', known ? groups.reduce((sum, g) => sum + (g.account?.delayed ?? 0n), 0n) : undefined];
}

function Figures({stats, groups}: {stats: QueueStats; groups: Group[]}) {
  const {load} = stats;
  const [delayedTitle, delayed] = delayedOf(groups, load);
  const known = <T, >(value: T | undefined, format: (value: T) => string) =>
    value === undefined ? <Unknown/> : format(value);
  const linked = (value: bigint | undefined, href: string) =>
    value ? <a href={href}>{num(value)}</a> : known(value, num);
  const figures = {
    'Backlog': linked(load?.waiting, listHref(stats, 'backlog')),
    'Oldest': known(load?.oldestAgeMs, ms => ms ? age(ms) : 'none'),
    'In flight': linked(load?.inFlight, listHref(stats, 'in-flight')),
    'Published/s': known(load?.inPerSecond, short),
    'Acked/s': known(load?.outPerSecond, short),
    [delayedTitle]: linked(delayed, queueHref(stats, 'delayed')),
    'Dead': load?.dead === 0n && stats.deadLetterQueues.length === 0 ? '0' : <DeadCount queue={stats}/>,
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
    {may(fleet, 'admin', queue) ? <>
      <Act action={() => pauseQueue(queue, !paused)}>{paused ? 'Resume deliveries' : 'Pause deliveries'}</Act>
      <Act action={() => configureQueue(queue, info)}>Configure</Act>
      <Act kind="danger" action={() => purgeQueue(queue)}>Purge</Act>
      <Act kind="danger" action={() => deleteQueue(queue)}>Delete</Act>
    </> : <Hint>Changes need a token with the role admin.</Hint>}
  </div>;
}

/** Folded, so that the messages stay in sight while a host is down. */
function Findings({cards}: {cards: Card[]}) {
  const urgent = cards.some(card => card.level === 'fail' || card.level === 'urgent');
  const tone = urgent ? 'tone bad' : cards.some(card => card.level !== 'note') ? 'tone warn' : undefined;
  return <details class="findings">
    <summary class={tone}>{headingOf(cards)}: {cards.map(card => card.cause?.title).join('; ')}</summary>
    <Cards cards={cards}/>
  </details>;
}

interface Props {
  queue: QueueRef;
  params: URLSearchParams;
}

function Tab({tab, queue, params, report}: Props & {tab: string; report: GetQueueStatsResponse}) {
  const reads = may(useFleet(), 'consume', queue);
  const {queue: info, groups, partitions} = report;
  switch (tab) {
    case 'groups': return <>
      <Groups queue={queue} report={report}/>
      <Outcomes report={report}/>
      {reads && groups.length > 0 && <div class="cols even">
        <Consumers queue={queue} groups={groups}/>
        <Explain queue={queue} groups={groups} partitions={partitions.length}
          keyed={info?.options?.ordering === Ordering.KEY}/>
      </div>}
      {reads && groups.length > 0 && <Holds queue={queue} groups={groups}/>}
    </>;
    case 'metrics': return <History queue={queue}/>;
    case 'partitions': return <Partitions queue={queue} report={report}/>;
    case 'sqs': return <SQSAttributes attributes={report.sqsAttributes}/>;
  }
  if (!reads) return <Hint>Reading messages and schedules needs a token with the role consume.</Hint>;
  return tab === 'schedules' ? <QueueSchedules queue={queue} count={info?.schedules}/>
    : <Messages key={String(info?.id)} queue={queue} report={report} params={params}/>;
}

function Body({queue, params, report}: Props & {report: GetQueueStatsResponse}) {
  const {stats, queue: info, groups, cards} = report;
  if (!stats || !info) return null;
  const tabs: [tab: string, title: string, count?: number | bigint][] = [
    ['', 'Messages'], ['groups', 'Groups', stats.load && groups.length],
    ['schedules', 'Schedules', stats.load && info.schedules], ['metrics', 'Metrics'],
    ['partitions', 'Partitions', info.partitions.length],
  ];
  if (Object.keys(report.sqsAttributes).length > 0) tabs.push(['sqs', 'SQS']);
  const open = tabs.find(([tab]) => tab === params.get('tab'))?.[0] ?? '';
  const sources = stats.deadLetterSources.map(name => <a href={listHref({...queue, name}, 'dead')}>{name}</a>);
  return <>
    <p class="about">
      {kindOf(info)} {concernsOf(stats).map(c => c.text).join(' ')}
      {sources.length > 0 && <> Redrive them from {joined(sources)}.</>}
    </p>
    <Figures stats={stats} groups={groups}/>
    {cards.length > 0 && <Findings cards={cards}/>}
    <Tabs label="Queue" class="tabs" tabs={tabs.map(([tab, title, count]) => ({
      title, href: queueHref(queue, 'queues', {tab}), current: tab === open,
      count: count === undefined ? count : num(count),
    }))}/>
    <Tab tab={open} queue={queue} params={params} report={report}/>
  </>;
}

export function useQueueStats(queue: QueueRef) {
  return usePoll(queue, o => api.monitor.getQueueStats({queue: queue.name}, of(queue, o)), {everyMs: 1000});
}

export function Queue({queue, params}: Props) {
  const poll = useQueueStats(queue);
  const info = current(poll)?.queue;
  return <>
    <div class="title">
      <h1 class="mono"><QueueName queue={queue}/></h1>
      {info && <Actions queue={queue} info={info}/>}
    </div>
    <Loaded poll={poll}>{report => <Body queue={queue} params={params} report={report}/>}</Loaded>
  </>;
}
