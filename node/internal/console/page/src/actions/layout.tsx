import type {ChangeLayoutResponse} from '../../gen/tierq/v1/layout_pb';
import {api, of, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {bytes, layoutText, type Layout, num, plural} from '../format';
import {durationText, parseDuration} from '../parse';
import {Act, type Action, Keep} from '../ui/dialog';
import {Bad, Prose, Unit, Warn} from '../ui/parts';
import {Table} from '../ui/table';

// Without a queue, a change of layout is for all queues and for new ones.

const layouts: Layout[] = [{replicas: 2, witnesses: 1}, {replicas: 3, witnesses: 0}, {replicas: 5, witnesses: 0}];

function call(queue: QueueRef | undefined, change: Partial<Layout> & {cancel?: boolean; dryRun?: boolean}) {
  return queue ? api.layouts.changeLayout({queue: queue.name, change}, of(queue))
    : api.layouts.changeFleetLayout({change});
}

function cliOf(queue: QueueRef | undefined, flags: Cli['flags']): Cli {
  return {verb: 'queue configure', args: queue && [queue.name], flags: {all: !queue, ...flags}, tenant: queue?.tenant};
}

const nameOf = (queue?: QueueRef) => queue?.name ?? 'all queues';

const progressOf = ({partitionsLeft: left}: ChangeLayoutResponse) =>
  left > 0 ? `The fleet has ${plural(left, 'partition')} to change.` : 'Every partition has its layout.';

function Forecast({of: forecast}: {of: ChangeLayoutResponse}) {
  const copied = forecast.hosts.reduce((sum, h) => sum + h.bytesAdded, 0n);
  return <>
    <p>{plural(forecast.partitionsLeft, 'partition')} would change, and {bytes(copied)} would be copied.</p>
    {forecast.blocked && <p><Warn>Some could not change:</Warn> <Prose text={forecast.blocked}/></p>}
    <Table label="What the hosts would get" rows={forecast.hosts} id={h => h.host} empty="No replica would move."
      columns={[
        {title: 'Host', class: 'whole', cell: h => <>Host {h.host}<Unit>{h.role}</Unit></>},
        {title: 'Replicas added', class: 'n', cell: h => num(h.replicasAdded)},
        {title: 'Removed', class: 'n', cell: h => num(h.replicasRemoved)},
        {title: 'Space needed', class: 'n',
          cell: h => h.fits ? bytes(h.roomNeeded) : <Bad>{bytes(h.roomNeeded)}, not known to fit</Bad>},
      ]}/>
  </>;
}

function beginLayout(queue: QueueRef | undefined, layout: Layout): Action {
  return {
    title: `Give ${nameOf(queue)} ${layoutText(layout)}?`,
    text: `Publishers and consumers keep working.${queue ? '' : ' New queues get this layout too.'}`,
    button: 'Start the change',
    plan: () => ({
      cli: cliOf(queue, {...layout}),
      run: async () => progressOf(await call(queue, layout)),
    }),
  };
}

export function changeLayout(queue: QueueRef | undefined, has: Layout): Action {
  const choices = layouts.map(layoutText);
  return {
    title: `Change the layout of ${nameOf(queue)}`,
    text: 'Each replica and each witness needs a host in a failure domain of its own.',
    button: 'Show what would move',
    fields: [{name: 'layout', label: 'Layout', choices, value: choices.find(c => c === layoutText(has))}],
    plan: value => {
      const layout = layouts[choices.indexOf(value('layout'))] ?? has;
      return {
        cli: cliOf(queue, {...layout, 'dry-run': true}),
        run: async () => new Keep(<>
          <Forecast of={await call(queue, {...layout, dryRun: true})}/>
          <p><Act kind="main" action={() => beginLayout(queue, layout)}>Continue</Act></p>
        </>),
      };
    },
  };
}

export function cancelLayout(queue?: QueueRef): Action {
  return {
    title: `Cancel the layout change of ${nameOf(queue)}?`,
    text: 'A queue returns to its former layout, unless all its partitions have the new one already.',
    button: 'Cancel the change',
    plan: () => ({
      cli: cliOf(queue, {cancel: true}),
      run: async () => progressOf(await call(queue, {cancel: true})),
    }),
  };
}

export function pauseRepair(hosts: bigint[]): Action {
  return {
    title: 'Pause the repair of a host',
    text: 'The host’s replicas stay in place, however long the host is silent. Moves that have started continue.',
    button: 'Pause the repair',
    fields: [
      {name: 'host', label: 'Host', choices: hosts.map(String)},
      {name: 'for', label: 'For', value: '2h', required: true, hint: 'From now; at most 30d'},
    ],
    plan: value => {
      const host = BigInt(value('host'));
      const forMs = parseDuration('For', value('for'));
      return {
        cli: {verb: 'host pause-repair', args: [host], flags: {for: durationText(forMs)}},
        run: async () => {
          await api.layouts.pauseRepair({host, forMs});
          return `The repair of host ${host} is paused.`;
        },
      };
    },
  };
}

export function resumeRepair(host: bigint): Action {
  return {
    title: `Resume the repair of host ${host}?`,
    text: 'If the host has been silent for long enough, its repair begins at once.',
    button: 'Resume the repair',
    plan: () => ({
      cli: {verb: 'host pause-repair', args: [host], flags: {cancel: true}},
      run: async () => {
        await api.layouts.pauseRepair({host, cancel: true});
        return `The repair of host ${host} was resumed.`;
      },
    }),
  };
}
