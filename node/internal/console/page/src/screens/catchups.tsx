import type {CatchUp} from '../../gen/tierq/v1/check_pb';
import {api} from '../api';
import {useFleet} from '../fleet';
import {bytes, num} from '../format';
import {usePoll} from '../poll';
import {Hint, HostName, Loaded, Prose, QueueLink, Section, Unit, Warn} from '../ui/parts';
import {Table} from '../ui/table';

function Shard({of}: {of: {tenant: string; queue: string; partition: number}}) {
  if (!of.queue) return <>the catalog</>;
  return <><QueueLink queue={{tenant: of.tenant, name: of.queue}}/><Unit>partition {of.partition}</Unit></>;
}

function Fetched({of: c}: {of: CatchUp}) {
  return <>
    {c.missingBytes > 0 && <>
      {bytes(c.fetchedBytes)}<Unit>of {bytes(c.missingBytes)}, at {bytes(c.bytesPerSecond)}/s</Unit>
      <progress value={Number(c.fetchedBytes)} max={Number(c.missingBytes)} aria-label="Fetched"/>
    </>}
    {c.reusedBytes > 0 && <Unit>{bytes(c.reusedBytes)} reused</Unit>}
  </>;
}

const shownCatchUps = 50;

export function CatchUps() {
  const poll = usePoll('catch-ups', o => api.checks.listCatchUps({}, o));
  return <Section title="Catch-up"><Loaded poll={poll}>{({catchUps, omitted}) => <>
    <Table label="Replicas catching up" rows={catchUps.slice(0, shownCatchUps)} id={c => `${c.shard}/${c.replicaId}`}
      empty="No replica is catching up." columns={[
        {title: 'Queue', class: 'name', cell: c => <Shard of={c}/>},
        {title: 'On', cell: c => <HostName id={c.host}/>},
        {title: 'Phase', class: 'text', cell: c => <>
          {c.heal && 'healing: '}{c.phase.replace('_', ' ')}<Unit><Prose text={c.reason}/></Unit>
        </>},
        {title: 'Fetched', class: 'whole', cell: c => <Fetched of={c}/>},
        {title: 'By source', class: 'text', cell: c => c.sources.map(s => <div>
          <HostName id={s.host}/>: {bytes(s.bytes)} {s.leftOut && <Warn>left out: <Prose text={s.leftOut}/></Warn>}
        </div>)},
      ]}/>
    {catchUps.length > shownCatchUps &&
      <Hint>{num(catchUps.length + omitted - shownCatchUps)} more are not listed.</Hint>}
  </>}</Loaded></Section>;
}

export function Moves() {
  return <Section title="Replica moves">
    <Table label="Replica moves" rows={useFleet().moves} id={m => `${m.shard}/${m.replica}`}
      empty="No replica is being replaced." columns={[
        {title: 'Queue', class: 'name', cell: m => <Shard of={m}/>},
        {title: 'From', cell: m => m.fromHost > 0 && <HostName id={m.fromHost}/>},
        {title: 'To', cell: m => m.toHost ? <HostName id={m.toHost}/>
          : m.step === 'blocked' ? <Warn>no host</Warn> : <Unit>no replacement</Unit>},
        {title: 'Reason', cell: m => m.why},
        {title: 'Step', class: 'text', cell: m => <>{m.step}<Unit><Prose text={m.reason}/></Unit></>},
      ]}/>
  </Section>;
}
