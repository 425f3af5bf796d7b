// The tab Messages of a queue: a group, a state and a search choose the list.
import {useLayoutEffect, useMemo, useRef, useState} from 'preact/hooks';

import type {GetQueueStatsResponse} from '../../gen/tierq/v1/monitor_pb';
import {type Group, Ordering, QueueMode} from '../../gen/tierq/v1/tierq_pb';
import {problemOf, type QueueRef} from '../api';
import {useFleet} from '../fleet';
import {num, plural} from '../format';
import {isEstimate, lengthOf, likeliestGroup, listOf, listTitles} from '../lists';
import {changed, queueHref, replace} from '../route';
import {searchOf, type Typed, typedOf} from '../search';
import {Hint, Tabs, UserText} from '../ui/parts';
import {Found} from './found';
import {type Moved, MovedLetters, MovedProblems, useMoved} from './letters';
import {Redrives} from './redrive';
import {SearchForm} from './searchform';

/** The parameter `group` for the stored messages without a group's view. No group can have this name. */
const noGroup = '*';

interface Props {
  queue: QueueRef;
  report: GetQueueStatsResponse;
  /** Empty: none. */
  name: string;
  /** Absent if no host reports the group. */
  group?: Group;
  list: string;
  typed: Typed;
}

function GroupChoice({report: {groups}, name, group}: Props) {
  return <label class="choice">Group <select name="group" value={name || noGroup} onInput={e => {
    location.hash = changed({group: e.currentTarget.value});
  }}>
    {groups.map(g => <option>{g.name}</option>)}
    {name && !group && <option value={name}>unknown group</option>}
    <option value={noGroup}>none</option>
  </select></label>;
}

function States({report, name, group, list, moved}: Props & {moved: Moved}) {
  const options = report.queue?.options;
  const countOf = (state: string) => {
    if (state === '') return report.stats?.load && num(report.stats.load.messages);
    const n = group && lengthOf(state, group, report);
    if (!group || n === undefined) return state === 'finished' ? undefined : '?';
    if (state !== 'dead') return `${n && isEstimate(state, group) ? '≈' : ''}${num(n)}`;
    return `${num(n + (moved.counted?.matched ?? 0n))}${moved.partial ? '+' : ''}`;
  };
  const offered = (state: string) => state === list || name !== '' && (
    state === 'blocked' ? options?.ordering === Ordering.KEY || Boolean(group?.account?.blocked)
      : state !== 'finished' || options?.mode === QueueMode.LOG || report.groups.length > 1);
  return <Tabs label="States" class="views" tabs={[...listTitles].flatMap(([state, title]) => offered(state) ? {
    title, href: changed({state}), current: state === list, count: countOf(state),
    alarm: state === 'retrying' || state === 'dead',
  } : [])}/>;
}

/** Reads "2h ago" once, so that the clock begins no new search. */
function List({queue, report, name, group, list, typed, moved}: Props & {moved: Moved}) {
  const [asked] = useState({typed, now: useFleet().nowUnixMs});
  const search = useMemo(() => {
    try {
      return searchOf(asked.typed, name, list, asked.now);
    } catch (error) {
      return problemOf(error).text;
    }
  }, [asked, name, list]);
  if (typeof search === 'string') return <p class="problem" role="alert">{search}</p>;
  const searching = Object.values(typed).some(Boolean);
  const total = group && !searching && !isEstimate(list, group) ? lengthOf(list, group, report) : undefined;
  const counts = group ? [...listTitles.keys()].map(state => lengthOf(state, group, report)) : [];
  const {messages, inPerSecond} = report.stats?.load ?? {};
  const version = [messages, inPerSecond, group?.acked, group?.retriesTotal, ...counts].join();
  const elsewhere = list === 'dead' && moved.some;
  return <>
    {!(elsewhere && total === 0n) && <Found queue={queue} search={search} searching={searching} group={group}
      partitions={report.partitions.length} version={version} total={total === undefined ? total : Number(total)}/>}
    {list === 'retrying' && group?.account && group.retrying > group.account.retrying && <Hint>
      {plural(group.retrying - group.account.retrying, 'message has', 'messages have')} failed before and
      finished the backoff. See the <a href={changed({state: 'backlog'})}>backlog</a>.
    </Hint>}
    {list === 'dead' && group && <>
      <MovedProblems moved={moved}/>
      <Redrives queue={queue} tasks={moved.tasks}/>
      {elsewhere && Object.values({...typed, reason: ''}).some(Boolean) ? <Hint>
        This search leaves out the dead letters that have moved
        to <a href={queueHref({...queue, name: moved.from}, 'queues', {...typed, reason: ''})}>{moved.from}</a>.
      </Hint> : elsewhere && <MovedLetters group={group} version={moved.version} from={moved.from}
        selection={{queue, group: name, reason: typed.reason, inGroupOnly: false}}/>}
      {(elsewhere || group.dead > 0) && <Hint>
        <a href={queueHref(queue, 'dead', {group: name})}>Count the dead letters by error, or redrive them all</a>
      </Hint>}
    </>}
  </>;
}

function OfGroup(p: Props) {
  const moved = useMoved(p.queue, p.group, p.list === 'dead');
  const delayed = p.report.stats?.load?.delayed ?? 0n;
  return <>
    <div class="toolbar">
      {(p.report.groups.length > 0 || p.name) && <GroupChoice {...p}/>}
      <States {...p} moved={moved}/>
      {!p.name && delayed > 0 && <a href={queueHref(p.queue, 'delayed')}>Delayed messages</a>}
      {p.report.groups.length === 0 && p.report.stats?.load && !p.name &&
        <Hint>Messages have states once the queue has a group. The first receive creates the group $default.</Hint>}
    </div>
    <SearchForm typed={p.typed} grouped={p.name !== ''}/>
    {p.name && !p.group && p.report.stats?.load
      ? <p class="problem" role="alert">The queue has no group “<UserText text={p.name}/>”. Choose another.</p>
      : <List key={JSON.stringify([p.list, p.typed])} {...p} moved={moved}/>}
  </>;
}

/**
 * The group to show. A group that the page has chosen stays until it is deleted. `key` changes when the page leaves a
 * group, so the user's place in the list outlasts the creation of the first group.
 */
function useGroup(asked: string, state: string, report: GetQueueStatsResponse): {name: string; key: number} {
  const shown = useRef({asked, name: '', key: 0});
  const last = shown.current;
  const stays = !last.asked && (!report.stats?.load || report.groups.some(g => g.name === last.name));
  const name = asked === noGroup ? '' : asked || stays && last.name || (likeliestGroup(state, report)?.name ?? '');
  shown.current = {asked, name, key: last.name && last.name !== name ? last.key + 1 : last.key};
  return shown.current;
}

export function Messages({queue, report, params}: {
  queue: QueueRef; report: GetQueueStatsResponse; params: URLSearchParams;
}) {
  const [state, asked] = [params.get('state') ?? '', params.get('group') ?? ''];
  const {name, key} = useGroup(asked, state, report);
  const group = report.groups.find(g => g.name === name);
  const list = name ? listOf(state, group) : '';
  // The address gets what the page has chosen, so that the list stays when the counts change.
  const chosen = name && (!asked && report.groups.length > 1 || list !== state)
    ? changed({group: name, state: list}) : '';
  useLayoutEffect(() => {
    if (chosen) replace(chosen);
  }, [chosen]);
  return <section>
    <OfGroup key={key} queue={queue} report={report} name={name} group={group} list={list} typed={typedOf(params)}/>
  </section>;
}
