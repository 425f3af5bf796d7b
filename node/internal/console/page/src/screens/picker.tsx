import type {ComponentChildren} from 'preact';
import {useLayoutEffect} from 'preact/hooks';

import {type ListQueueStatsResponse, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {api, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num, plural} from '../format';
import {current, usePoll} from '../poll';
import {queueHref, replace} from '../route';
import {Hint, Loaded, NameFilter, QueueName} from '../ui/parts';

const listed = 20;

const kinds = {
  dead: {view: QueueView.DEAD, one: 'dead letter', title: 'Dead letters'},
  delayed: {view: QueueView.DELAYED, one: 'delayed message', title: 'Delayed messages'},
};

interface Props {
  kind: keyof typeof kinds;
  queue?: QueueRef;
  search: string;
  children: (queue: QueueRef) => ComponentChildren;
}

function headline(
  kind: Props['kind'], list: ListQueueStatsResponse, search: string, unknown: boolean, moving: number,
): string {
  const among = search ? ' among the queues that match' : unknown ? ' among the queues that report' : '';
  if (list.matched === 0 && moving > 0) {
    return `${plural(moving, 'queue has', 'queues have')} moved dead letters to a dead-letter queue.`;
  }
  if (list.matched === 0) return `No ${kinds[kind].one}s${among}.`;
  const total = kind === 'dead' ? plural(list.dead, kinds.dead.one) : `${plural(list.delayed, 'message')} with a delay`;
  return `${total} in ${plural(list.matched, 'queue')}${among}.`;
}

/** A screen with the queues that have dead or delayed messages at its side, and one of these queues open. */
export function QueuePicker({kind, queue, search, children}: Props) {
  const fleet = useFleet();
  const request = {allTenants: true, view: kinds[kind].view, sort: kind, descending: true, limit: listed, search};
  const poll = usePoll(request, o => api.monitor.listQueueStats(request, o), {keep: true});
  const list = current(poll);
  const sources = current(usePoll([kind, search], async o => kind === 'dead'
    ? await api.monitor.listQueueStats({...request, view: QueueView.MOVED, sort: 'name', descending: false}, o)
    : undefined, {keep: true}));
  const moving = sources?.matched ?? 0;
  const all = list ? [...list.queues, ...sources?.queues ?? []] : [];
  const top = all.find(q => may(fleet, 'consume', q)) ?? all[0];
  const first = !queue && top ? queueHref(top, kind, {find: search}) : '';
  const link = (q: QueueRef, count?: bigint) => <li key={`${q.tenant}/${q.name}`}>
    <a href={queueHref(q, kind, {find: search})}
      aria-current={q.name === queue?.name && q.tenant === queue.tenant || undefined}>
      <span><QueueName queue={q}/></span> {count !== undefined && <span class="n">{num(count)}</span>}
    </a>
  </li>;
  // The address holds the queue, so that the queue stays open when the order of the list changes.
  useLayoutEffect(() => {
    if (first) replace(first);
  }, [first]);
  return <>
    <div class="say">
      <h1>{list ? headline(kind, list, search, Boolean(fleet.queues?.unknown), moving) : kinds[kind].title}</h1>
      {list?.matched === 0 && !queue && <p>{kind === 'dead'
        ? 'A message becomes a dead letter when a consumer rejects it, or when it runs out of attempts.'
        : 'A message that is sent with a delay waits here until it is due.'}</p>}
      {Boolean(list?.matched) && moving > 0 && <p>The numbers leave out the messages in dead-letter queues.</p>}
      {kind === 'delayed' && Boolean(list?.matched) &&
        <p>The numbers include stored messages that have become due. The list shows those that still wait.</p>}
    </div>
    <div class="cols side">
      <nav aria-label={`Queues with ${kinds[kind].one}s`}>
        {(search || Math.max(list?.matched ?? 0, moving) > listed) &&
          <NameFilter label="Filter queues" value={search}/>}
        <Loaded poll={poll}>{({queues, matched}) => <>
          <ul>{queues.map(q => link(q, q.load?.[kind] ?? 0n))}</ul>
          {matched > queues.length &&
            <Hint>{plural(matched - queues.length, 'more queue has', 'more queues have')} fewer.</Hint>}
        </>}</Loaded>
        {sources && moving > 0 && <div class="sources">
          <Hint>With a dead-letter queue</Hint>
          <ul>{sources.queues.map(q => link(q))}</ul>
          {moving > listed && <Hint>Use the filter to find {num(moving - listed)} more.</Hint>}
        </div>}
      </nav>
      {queue && <div key={`${kind}/${queue.tenant}/${queue.name}`}>
        {may(fleet, 'consume', queue) ? children(queue)
          : <Hint>Reading messages needs a token with the role consume.</Hint>}
      </div>}
    </div>
  </>;
}
