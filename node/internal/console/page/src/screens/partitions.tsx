import type {CheckStatusResponse} from '../../gen/tierq/v1/check_pb';
import {type GetQueueStatsResponse, QueueState} from '../../gen/tierq/v1/monitor_pb';
import type {Group, Partition, Replica} from '../../gen/tierq/v1/tierq_pb';
import {cancelLayout, changeLayout} from '../actions/layout';
import type {QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num} from '../format';
import {partsOf} from '../lists';
import {listHref} from '../route';
import {Act} from '../ui/dialog';
import {Bad, Command, Hint, HostName, joined, Section, Time, Unit, Unknown, Warn} from '../ui/parts';
import {linked, State} from '../ui/stats';
import {Table} from '../ui/table';

function Copy({replica, check}: {replica: Replica; check?: CheckStatusResponse}) {
  const standing = check?.replicas.find(r => r.replicaId === replica.replicaId);
  return <>
    <HostName id={replica.host}/>
    {replica.role !== 'full' && <Unit>{replica.role}</Unit>}
    {standing && standing.standing !== 'ok' && <> <Bad>{standing.standing}</Bad></>}
    {standing?.catchUp && <> <Warn>catching up</Warn></>}
  </>;
}

const verdicts: Record<string, string> = {
  not_compared: 'not compared', divergent: 'a replica was wrong', divergent_undecided: 'replicas differ',
  flawed: 'a bad record',
};

function Comparison({check}: {check?: CheckStatusResponse}) {
  if (!check) return <Unknown/>;
  const {last, replicas} = check;
  const overdue = replicas.some(r => r.overdue) && <> <Warn>overdue</Warn></>;
  if (!last) return <>{replicas.every(r => r.error) ? <Unknown/> : 'none yet'}{overdue}</>;
  const verdict = last.verdict === 'equal' ? 'equal' : <Warn>{verdicts[last.verdict] ?? last.verdict}</Warn>;
  return <>{verdict}<Unit><Time at={last.beganUnixMs}/></Unit>{overdue}</>;
}

const namedHomes = 3;

function Homes({groups, partition}: {groups: Group[]; partition: number}) {
  const parts = groups.flatMap(partsOf).filter(g => g.partition === partition);
  return <>{[...new Set(parts.map(g => g.homeHost))].sort().map(host => {
    const names = parts.filter(g => g.homeHost === host).map(g => g.name);
    const more = names.length > namedHomes ? ` and ${num(names.length - namedHomes)} more` : '';
    return <div><HostName id={host}/><Unit>{names.slice(0, namedHomes).join(', ')}{more}</Unit></div>;
  })}</>;
}

export function Partitions({queue, report}: {queue: QueueRef; report: GetQueueStatsResponse}) {
  const fleet = useFleet();
  const statsOf = (p: Partition) => report.partitions.find(s => s.number === p.number);
  const waiting = (p: Partition) => statsOf(p)?.load?.waiting;
  const info = report.queue;
  return <Section title="Partitions and replicas" acts={info && may(fleet, 'admin', queue) && <div class="acts">
    {info.partitionsChanging > 0 && <Act kind="plain" action={() => cancelLayout(queue)}>Cancel the change</Act>}
    <Act kind="plain" action={() => changeLayout(queue, info)}>Change the layout</Act>
  </div>}>
    <Table label="Partitions" rows={report.queue?.partitions ?? []} id={p => p.number} columns={[
      {title: 'Partition', cell: p => p.number},
      {title: 'State', class: 'whole',
        cell: p => <State state={statsOf(p)?.state ?? QueueState.UNKNOWN} copies={p.dataCopies} cold={p.cold}/>},
      {title: 'Leader', cell: p => p.leaderHost ? <HostName id={p.leaderHost}/> : <Bad>none</Bad>},
      {title: 'Replicas', class: 'whole',
        cell: p => joined(p.replicas.map(r => <Copy replica={r} check={statsOf(p)?.check}/>))},
      {title: 'Group homes', class: 'text', cell: p => <Homes groups={report.groups} partition={p.number}/>},
      may(fleet, 'admin', queue) &&
        {title: 'Last comparison', class: 'whole', cell: p => <Comparison check={statsOf(p)?.check}/>},
      {title: 'Backlog', class: 'n', cell: p => waiting(p) === 0n ? '0'
        : linked(waiting(p), listHref(queue, 'backlog', {from: `${p.number}:1`}))},
    ]}/>
    <Hint>A group’s home is the host that delivers the group’s messages of that partition.</Hint>
    {report.queue?.partitions.some(p => p.cold) &&
      <Hint>A cold partition is idle, and stopped on all hosts. Its next use starts it within milliseconds.</Hint>}
    {may(fleet, 'operator') && <details>
      <summary>Compare the replicas now</summary>
      <Command cli={{verb: 'shard check', args: [queue.name], tenant: queue.tenant}}/>
    </details>}
  </Section>;
}
