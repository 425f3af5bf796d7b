// The schedules of all queues. The survey names the queues that have schedules, so only one page of them is read.
import type {CallOptions} from '@connectrpc/connect';

import {type QueueStats, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {api, of, type Problem, problemOf} from '../api';
import {may, useFleet} from '../fleet';
import {num, plural} from '../format';
import {current, usePoll} from '../poll';
import {pageOf, queueHref} from '../route';
import {Hint, Loaded, NameFilter, ProblemText, QueueLink, QueueName} from '../ui/parts';
import {Pages} from '../ui/table';
import {type Scheduled, schedulesOnAPage, ScheduleTable} from './schedules';

const queuesOnAPage = 20;

/** A browser opens six connections to a host, and the page's other calls need some. */
const callsAtOnce = 3;

interface Read {
  queue: QueueStats;
  rows: Scheduled[];
  more?: boolean;
  problem?: Problem;
}

async function readAll(queues: QueueStats[], o: CallOptions): Promise<Read[]> {
  const reads = queues.map((queue): Read => ({queue, rows: []}));
  const left = reads.values();
  await Promise.all(Array.from({length: callsAtOnce}, async () => {
    for (const read of left) {
      const {queue} = read;
      try {
        const page = await api.schedules.listSchedules({queue: queue.name, limit: schedulesOnAPage}, of(queue, o));
        [read.rows, read.more] = [page.schedules.map(schedule => ({queue, schedule})), page.nextAfter !== ''];
      } catch (error) {
        read.problem = problemOf(error);
      }
    }
  }));
  return reads;
}

function OfQueues({queues, empty}: {queues: QueueStats[]; empty: string}) {
  const fleet = useFleet();
  const readable = queues.filter(q => may(fleet, 'consume', q));
  const poll = usePoll(readable.map(q => [q.tenant, q.name, q.state, q.load?.schedules]), o => readAll(readable, o),
    {everyMs: 30_000, keep: true});
  return <Loaded poll={poll}>{reads => <>
    <ScheduleTable rows={reads.flatMap(r => r.rows)} withQueue
      empty={queues.length > 0 ? 'No schedule of these queues can be read.' : empty}/>
    {reads.map(({queue, more, problem}) => problem ? <p class="problem" role="alert">
      The schedules of <QueueLink queue={queue}/> cannot be read now: <ProblemText problem={problem}/>
    </p> : more && <Hint>
      This list has the first {schedulesOnAPage} schedules of <QueueName queue={queue}/>.{' '}
      <a href={queueHref(queue, 'queues', {tab: 'schedules'})}>See all {num(queue.load?.schedules ?? 0)}</a>
    </Hint>)}
    {readable.length < queues.length && <Hint>
      This page leaves out {plural(queues.length - readable.length, 'queue')}: your token needs the role consume there.
    </Hint>}
  </>}</Loaded>;
}

export function AllSchedules({params}: {params: URLSearchParams}) {
  const [search, page] = [params.get('find') ?? '', pageOf(params)];
  const request = {
    allTenants: true, view: QueueView.SCHEDULED, sort: 'name', search,
    offset: (page - 1) * queuesOnAPage, limit: queuesOnAPage,
  };
  const poll = usePoll(request, o => api.monitor.listQueueStats(request, o), {everyMs: 5000, keep: true});
  const matched = current(poll)?.matched;
  return <>
    <div class="bar-top">
      <h1>Schedules</h1>
      <NameFilter label="Filter queues" placeholder="Part of a queue’s name" value={search}/>
      <p class="count" role="status">{matched !== undefined && `${plural(matched, 'queue')} with schedules`}</p>
    </div>
    <Loaded poll={poll}>{list => <>
      {list.withoutLoad > 0 && <p class="problem" role="status">
        The list may be incomplete: {plural(list.withoutLoad, 'queue has', 'queues have')} not reported yet.
      </p>}
      <OfQueues queues={list.queues} empty={search || page > 1 ? 'No queue with schedules matches.'
        : 'No queue has a schedule. Create one on the Schedules tab of a queue.'}/>
      <Pages page={page} items={list.matched} size={queuesOnAPage}/>
      {list.matched > 0 && <Hint>
        {list.matched > queuesOnAPage && `Each page has the schedules of ${queuesOnAPage} queues. `}
        The list is read every 30 seconds.
      </Hint>}
    </>}</Loaded>
  </>;
}
