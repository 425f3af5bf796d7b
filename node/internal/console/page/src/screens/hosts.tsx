import type {ComponentChildren} from 'preact';

import type {HostReading, HostStats} from '../../gen/tierq/v1/monitor_pb';
import type {Host} from '../../gen/tierq/v1/tierq_pb';
import {may, useFleet} from '../fleet';
import {age, bytes, list, num, plural, short} from '../format';
import {aboutHealth, runs, sickness} from '../health';
import {aboutPorts, cutPorts} from '../summary';
import {Bad, Hint, Prose, QueueLink, Section, Unit, Unknown, Warn} from '../ui/parts';
import {Table} from '../ui/table';
import {CatchUps, Moves} from './catchups';
import {FleetLayout, Repairs} from './layout';

/** A host that was never heard of has the greatest silence that the API can express. */
const neverMs = 100 * 365 * 86_400_000;

function HostState({stats: {host, member, reported, unreported}, why}: {stats: HostStats; why: boolean}) {
  const state = member && member.state !== 'active' && <>, <Warn>{member.state}</Warn></>;
  const since = host && host.silentMs < neverMs && ` for ${age(host.silentMs)}`;
  if (!host || !runs(host)) return <><Bad>silent{since}</Bad>{state}</>;
  const mute = !reported && host.health !== 'stalled';
  return <>up{state}<Health host={host} why={why}/>{cutPorts(host).map(({port, from}) => <span key={port}>
    , <Bad>{port} port unreachable</Bad>{why && <Unit>(from host {list(from.map(String))})</Unit>}
  </span>)}<Links host={host} why={why}/>
  {mute && <>, <Warn>no report</Warn>{why && <Unit>({unreported})</Unit>}</>}<Return host={host}/></>;
}

function Health({host, why}: {host: Host; why: boolean}) {
  const text = sickness(host);
  if (!text) return host.recovering ? <>, recovering</> : null;
  const ms = Number(host.healthDelayMs);
  return host.health === 'slow' ? <>, <Warn>{text}</Warn>{why && ms > 0 && <Unit>({num(ms)} ms)</Unit>}</>
    : <>, <Bad>{text}</Bad>{why && ms > 0 && <Unit>(for {age(ms)})</Unit>}</>;
}

function Links({host: {peerRelays, raftSlowWith}, why}: {host: Host; why: boolean}) {
  const via = [...new Set(peerRelays.map(r => String(r.viaHost)))];
  return <>
    {via.length > 0 && <>, calls relayed{why && <Unit>(by host {list(via)})</Unit>}</>}
    {raftSlowWith.length > 0 &&
      <>, <Warn>slow link</Warn>{why && <Unit>(with host {list(raftSlowWith.map(String))})</Unit>}</>}
  </>;
}

function Return({host: {coldBehind, coldComparing}}: {host: Host}) {
  const soFar = coldComparing && ' so far';
  if (coldBehind > 0) return <>, <Warn>{plural(coldBehind, 'cold replica')} behind{soFar}</Warn></>;
  return coldComparing ? <>, <Warn>comparing cold replicas</Warn></> : null;
}

function disk(r: HostReading): ComponentChildren {
  if (!r.diskTotalBytes) return <Unknown/>;
  const free = r.diskLow ? <Bad>{bytes(r.diskFreeBytes)}, nearly full</Bad> : bytes(r.diskFreeBytes);
  return <>{free}<Unit>of {bytes(r.diskTotalBytes)}</Unit></>;
}

function sync({syncUs}: HostReading): ComponentChildren {
  return syncUs === undefined ? <Unit>no recent sync</Unit> : <>{short(Number(syncUs) / 1000)}<Unit>ms</Unit></>;
}

function clockOffset({host, member}: HostStats): ComponentChildren {
  if (!host?.alive || !member?.clockKnown) return <Unknown/>;
  const ms = Number(member.clockOffsetMs);
  const text = `${ms > 0 ? '+' : ms < 0 ? '−' : ''}${age(Math.abs(ms))}`;
  return member.clockRefused ? <Bad>{text}, refused</Bad> : text;
}

export function HostTable({brief}: {brief?: boolean}) {
  const fleet = useFleet();
  const operator = may(fleet, 'operator');
  const full = operator && !brief;
  const read = (cell: (r: HostReading) => ComponentChildren) => (h: HostStats) =>
    h.reading ? cell(h.reading) : <Unknown/>;
  return <Table label="Hosts" rows={fleet.hosts} id={h => h.host?.id ?? 0} columns={[
    {title: 'Host', class: 'whole', cell: ({host}) => <>Host {host?.id}<Unit>{host?.role}</Unit></>},
    {title: 'State', class: 'text', cell: h => <HostState stats={h} why={!brief}/>},
    !brief && {title: 'Failure domain', class: 'text minor', cell: h => h.host?.domain},
    !brief && {title: 'API', class: 'whole minor', cell: h => h.host?.api},
    full && {title: 'Replicas', class: 'n minor', cell: ({member: m}) =>
      m && <>{num(m.replicas)}{m.retiredReplicas > 0 && <Unit>({num(m.retiredReplicas)} retired)</Unit>}</>},
    operator && {title: 'Leaders', class: 'n minor', cell: ({host, member}) =>
      host?.role === 'witness' ? '' : host?.alive && member ? num(member.leaders) : <Unknown/>},
    operator && {title: 'Disk free', class: 'n', cell: read(disk)},
    operator && {title: 'Disk sync', class: 'n', cell: read(sync)},
    operator && {title: 'Clock offset', class: 'n', cell: clockOffset},
    full && {title: 'Uptime', class: 'n', cell: read(r => age(r.uptimeMs))},
    full && {title: 'Version', class: 'text', cell: read(r => r.version)},
  ]}/>;
}

function Quarantine() {
  const {hosts} = useFleet();
  const rows = hosts.flatMap(h => (h.reading?.quarantined ?? []).map(replica => ({host: h.host?.id ?? 0n, replica})));
  const whose = hosts.every(h => h.reported) ? '' : ' on the hosts that report';
  return <Section title="Quarantine">
    <Table label="Quarantined replicas" rows={rows} empty={`No replica is quarantined${whose}.`}
      id={({host, replica: r}) => `${host}/${r.tenant}/${r.queue}/${r.partition}`} columns={[
        {title: 'Queue', class: 'name', cell: ({replica: r}) => <>
          <QueueLink queue={{tenant: r.tenant, name: r.queue}}/><Unit>partition {r.partition}</Unit>
        </>},
        {title: 'Host', class: 'whole', cell: r => `host ${r.host}`},
        {title: 'Reason', class: 'text', cell: r => <Prose text={r.replica.reason}/>},
      ]}/>
  </Section>;
}

export function Hosts() {
  const fleet = useFleet();
  const all = fleet.hosts.length;
  const silent = fleet.hosts.filter(({host}) => !runs(host)).length;
  const operator = may(fleet, 'operator');
  return <>
    <div class="say">
      <h1>{silent > 0 ? `${silent} of ${all} hosts ${silent > 1 ? 'are' : 'is'} silent.`
        : (aboutHealth(fleet) + aboutPorts(fleet)).trim()
        || (all > 1 ? `All ${plural(all, 'host')} answer.` : 'The only host answers.')}</h1>
      <p>{fleet.catalogLeaderHost ? `Host ${fleet.catalogLeaderHost} leads the catalog of queues, tenants and hosts.`
        : 'The catalog has no leader, so no queue, tenant or token can be created or changed.'}</p>
    </div>
    <section>
      <HostTable/>
      <Hint>{operator
        ? `Clock offsets are relative to host ${fleet.host}. Disk sync is the recent mean time of an fsync.`
        : 'Only an operator sees disks, clocks and catch-ups.'}</Hint>
    </section>
    {operator && <><Repairs/><FleetLayout/><CatchUps/><Quarantine/><Moves/></>}
  </>;
}
