import type {HostRepair} from '../../gen/tierq/v1/fleet_pb';
import {cancelLayout, changeLayout, pauseRepair, resumeRepair} from '../actions/layout';
import {useFleet} from '../fleet';
import {age, layoutText, num, plural} from '../format';
import {Act} from '../ui/dialog';
import {Bad, Hint, HostName, Prose, Section, Unit, Warn} from '../ui/parts';
import {Table} from '../ui/table';

export function FleetLayout() {
  const {newReplicas: replicas, newWitnesses: witnesses, partitionsChanging: left} = useFleet();
  const acts = <>
    {left > 0 && <Act action={() => cancelLayout()}>Cancel the change</Act>}
    <Act action={() => changeLayout(undefined, {replicas, witnesses})}>Change all queues</Act>
  </>;
  return <Section title="Layout" acts={acts}>
    <p>
      A new queue gets {layoutText({replicas, witnesses})}.
      {left > 0 && <> <Warn>The fleet has {plural(left, 'partition')} to change.</Warn></>}
    </p>
  </Section>;
}

function RepairState({of: {state, inMs}}: {of: HostRepair}) {
  switch (state) {
    case 'scheduled': return <Warn>begins in {age(inMs)}, unless the host returns</Warn>;
    case 'paused': return <>paused for {age(inMs)}</>;
    case 'repairing': return <Warn>in progress</Warn>;
    case 'blocked': return <Bad>blocked</Bad>;
    default: return <>{state}</>;
  }
}

export function Repairs() {
  const {repairs, repairAfterMs, hosts} = useFleet();
  const ids = hosts.map(h => h.host?.id ?? 0n);
  return <Section title="Repair" acts={repairAfterMs > 0 && <Act action={() => pauseRepair(ids)}>Pause a repair</Act>}>
    {(repairAfterMs > 0 || repairs.length > 0) &&
      <Table label="Repairs" rows={repairs} id={r => r.host} empty="No host needs a repair." columns={[
        {title: 'Host', cell: r => <HostName id={r.host}/>},
        {title: 'Repair', class: 'text', cell: r => <>
          <RepairState of={r}/><Unit><Prose text={r.reason}/></Unit>
          {r.state === 'paused' && <> <Act action={() => resumeRepair(r.host)}>Resume the repair</Act></>}
        </>},
        {title: 'Replicas left', class: 'n', cell: r => num(r.replicas)},
      ]}/>}
    <Hint>{repairAfterMs > 0
      ? `The fleet rebuilds a host’s replicas on other hosts once the host has been silent for ${age(repairAfterMs)}.`
      : 'Automatic repair is off. Set repair_after on the hosts to rebuild a silent host’s replicas.'}</Hint>
  </Section>;
}
