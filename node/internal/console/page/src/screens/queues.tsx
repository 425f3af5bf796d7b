import {type QueueStats, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {createQueue} from '../actions/queue';
import {api} from '../api';
import {concernsOf} from '../concerns';
import {may, useFleet} from '../fleet';
import {plural, short} from '../format';
import {jobIn} from '../jobid';
import {current, usePoll} from '../poll';
import {changed, jobHref, listHref, pageOf, queueHref} from '../route';
import {Act} from '../ui/dialog';
import {Hint, Loaded, NameFilter, QueueLink, Tabs} from '../ui/parts';
import {Spark} from '../ui/plot';
import {DeadCount, linked, oldest, rate, State} from '../ui/stats';
import {type Column, Pages, Table} from '../ui/table';

const pageSize = 50;

const views: [string, string, QueueView][] = [
  ['', 'All', QueueView.ALL],
  ['concerns', 'Needs attention', QueueView.CONCERNS],
  ['failing', 'Failing', QueueView.FAILING],
  ['dead', 'Dead letters', QueueView.DEAD],
  ['disk', 'One disk', QueueView.ONE_DISK],
  ['idle', 'No consumer', QueueView.NO_CONSUMER],
];

function Name({queue}: {queue: QueueStats}) {
  const concerns = concernsOf(queue);
  return <>
    <QueueLink queue={queue}/>
    {concerns[0] && <span class={`note tone ${concerns[0].tone}`}> {concerns.map(c => c.note).join(', ')}</span>}
    {queue.deadLetterQueues.length > 0 &&
      <span class="note"> dead letters in {queue.deadLetterQueues.join(', ')}</span>}
  </>;
}

const columns: (Column<QueueStats> & {by?: string})[] = [
  {by: 'name', title: 'Queue', class: 'name', cell: q => <Name queue={q}/>},
  {by: 'waiting', title: 'Backlog', class: 'n',
    cell: q => q.load?.waiting === 0n ? '0' : linked(q.load?.waiting, listHref(q, 'backlog'))},
  {title: 'Last hour', class: 'minor', cell: q => <Spark values={q.waitingHistory}/>},
  {by: 'oldest', title: 'Oldest', class: 'n', cell: q => oldest(q.load?.oldestAgeMs)},
  {by: 'in', title: 'Published/s', class: 'n minor', cell: q => rate(q.load?.inPerSecond)},
  {by: 'out', title: 'Acked/s', class: 'n minor', cell: q => rate(q.load?.outPerSecond)},
  {by: 'again', title: 'Retries/s', class: 'n minor', cell: q => rate(q.load?.againPerSecond)},
  {by: 'in-flight', title: 'In flight', class: 'n minor',
    cell: q => linked(q.load?.inFlight, listHref(q, 'in-flight'))},
  {by: 'retrying', title: 'Retrying', class: 'n minor', cell: q => linked(q.load?.retrying, listHref(q, 'failed'))},
  {by: 'dead', title: 'Dead', class: 'n minor', cell: q => <DeadCount queue={q}/>},
  {by: 'consumers', title: 'Consumers', class: 'n minor',
    cell: q => linked(q.load?.consumers, queueHref(q, 'queues', {tab: 'groups'}))},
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

export function Queues({params}: {params: URLSearchParams}) {
  const fleet = useFleet();
  const search = params.get('find') ?? '';
  const view = views.find(([name]) => name === params.get('view'))?.[2] ?? QueueView.ALL;
  const [sort = '', down] = (params.get('by') ?? '').split('.');
  const page = pageOf(params);
  const request = {search, view, sort, descending: down === 'down', offset: (page - 1) * pageSize, limit: pageSize};
  const poll = usePoll(request, o => api.monitor.listQueueStats({...request, allTenants: true}, o), {keep: true});
  const counts = current(poll);
  const job = jobIn(search);
  return <>
    <div class="bar-top">
      <h1>Queues</h1>
      <NameFilter label="Filter queues" value={search}/>
      <Tabs label="Views" class="views" tabs={views.map(([name, title, id]) => ({
        title, href: changed({view: name, page: ''}), current: id === view,
        count: counts && short(counts.viewCounts[id] ?? 0),
      }))}/>
      <p class="count" role="status">{counts && plural(counts.matched, 'queue')}</p>
      {may(fleet, 'admin') && <Act action={() => createQueue(fleet)}>Create a queue</Act>}
    </div>
    {job && <Hint>This is a job's id: <a href={jobHref(job.tenant, job.id)}>open the job</a>.</Hint>}
    <Loaded poll={poll}>{list => <>
      <Table label="Queues" class="queues" columns={sortable(sort, request.descending)} rows={list.queues}
        id={q => `${q.tenant}/${q.name}`} empty={fleet.queues?.total ? 'No queue matches.' : 'There is no queue yet.'}/>
      <Pages page={page} items={list.matched} size={pageSize}/>
    </>}</Loaded>
  </>;
}
