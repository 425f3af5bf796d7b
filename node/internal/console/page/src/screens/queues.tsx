import {type ListQueueStatsResponse, type QueueStats, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {createQueue} from '../actions/queue';
import {api} from '../api';
import {concernsOf} from '../concerns';
import {may, useFleet} from '../fleet';
import {num, plural, short} from '../format';
import {current, usePoll} from '../poll';
import {changed, queueHref, replace} from '../route';
import {Act} from '../ui/dialog';
import {Loaded, QueueLink, Unit} from '../ui/parts';
import {Spark} from '../ui/plot';
import {count, oldest, rate, State} from '../ui/stats';
import {type Column, Pager, Table} from '../ui/table';

const pageSize = 50;

const views: [string, string, QueueView][] = [
  ['', 'All', QueueView.ALL],
  ['concerns', 'Need a look', QueueView.CONCERNS],
  ['dead', 'Dead letters', QueueView.DEAD],
  ['disk', 'One disk', QueueView.ONE_DISK],
  ['idle', 'No consumer', QueueView.NO_CONSUMER],
];

function Name({queue}: {queue: QueueStats}) {
  const concerns = concernsOf(queue);
  return <>
    <QueueLink queue={queue}/>
    {concerns[0] && <span class={`note tone ${concerns[0].tone}`}> {concerns.map(c => c.note).join(', ')}</span>}
  </>;
}

const columns: (Column<QueueStats> & {by?: string})[] = [
  {by: 'name', title: 'Queue', class: 'name', cell: q => <Name queue={q}/>},
  {by: 'waiting', title: 'Backlog', class: 'n', cell: q => q.load ? num(q.load.waiting) : count()},
  {title: 'Last hour', class: 'minor', cell: q => <Spark values={q.waitingHistory}/>},
  {by: 'oldest', title: 'Oldest', class: 'n', cell: q => oldest(q.load?.oldestAgeMs)},
  {by: 'in', title: 'In/s', class: 'n minor', cell: q => rate(q.load?.inPerSecond)},
  {by: 'out', title: 'Out/s', class: 'n minor', cell: q => rate(q.load?.outPerSecond)},
  {by: 'again', title: 'Again/s', class: 'n minor', cell: q => rate(q.load?.againPerSecond)},
  {by: 'in-flight', title: 'In flight', class: 'n minor', cell: q => count(q.load?.inFlight)},
  {by: 'dead', title: 'Dead', class: 'n minor',
    cell: q => q.load?.dead ? <a href={queueHref(q, 'dead')}>{num(q.load.dead)}</a> : count(q.load?.dead)},
  {by: 'consumers', title: 'Consumers', class: 'n minor', cell: q => count(q.load?.consumers)},
  {by: 'state', title: 'Copies', class: 'minor whole',
    cell: q => <State state={q.state} copies={q.dataCopies} cold={q.cold}/>},
];

/** A first click sorts names upwards and figures downwards. A second click turns the order around. */
function sortable(sort: string, descending: boolean): Column<QueueStats>[] {
  return columns.map(({by, ...column}) => {
    if (!by) return column;
    const down = by === sort ? !descending : by !== 'name';
    const order = by !== sort ? undefined : descending ? 'descending' : 'ascending';
    return {...column, sort: {href: changed({by: down ? `${by}.down` : by, page: ''}), order}};
  });
}

function Pages({page, list}: {page: number; list: ListQueueStatsResponse}) {
  const pages = Math.max(1, Math.ceil(list.matched / pageSize));
  const to = (n: number) => () => {
    location.hash = changed({page: n > 1 ? String(n) : ''});
    scrollTo(0, 0);
  };
  return <Pager back={page > 1 ? to(Math.min(page - 1, pages)) : undefined}
    next={page < pages ? to(page + 1) : undefined}>
    <Unit>Page {num(page)} of {num(pages)}</Unit>
  </Pager>;
}

export function Queues({params}: {params: URLSearchParams}) {
  const fleet = useFleet();
  const search = params.get('find') ?? '';
  const view = views.find(([name]) => name === params.get('view'))?.[2] ?? QueueView.ALL;
  const [sort = '', down] = (params.get('by') ?? '').split('.');
  const page = Number(/^[1-9]\d{0,5}$/.exec(params.get('page') ?? '')?.[0] ?? 1);
  const request = {search, view, sort, descending: down === 'down', offset: (page - 1) * pageSize, limit: pageSize};
  const poll = usePoll(request, o => api.monitor.listQueueStats({...request, allTenants: true}, o), {keep: true});
  const counts = current(poll);
  return <>
    <div class="bar-top">
      <h1>Queues</h1>
      <input id="find" type="search" value={search} placeholder="Part of a name" aria-label="Filter queues"
        maxLength={255} autocomplete="off" spellcheck={false}
        onInput={e => replace(changed({find: e.currentTarget.value, page: ''}))}/>
      <nav class="views" aria-label="Views">{views.map(([name, title, id]) =>
        <a href={changed({view: name, page: ''})} aria-current={id === view ? 'true' : undefined}>
          {title}{counts && <Unit>{short(counts.viewCounts[id] ?? 0)}</Unit>}
        </a>)}
      </nav>
      <p class="count" role="status">{counts && plural(counts.matched, 'queue')}</p>
      {may(fleet, 'admin') && <Act action={() => createQueue(fleet)}>Create a queue</Act>}
    </div>
    <Loaded poll={poll}>{list => <>
      <Table label="Queues" class="queues" columns={sortable(sort, request.descending)} rows={list.queues}
        id={q => `${q.tenant}/${q.name}`} empty={fleet.queues?.total ? 'No queue matches.' : 'There is no queue yet.'}/>
      <Pages page={page} list={list}/>
    </>}</Loaded>
  </>;
}
