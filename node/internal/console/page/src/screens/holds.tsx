import type {CallOptions} from '@connectrpc/connect';
import {useState} from 'preact/hooks';

import type {Hold} from '../../gen/tierq/v1/hold_pb';
import type {Group} from '../../gen/tierq/v1/tierq_pb';
import {liftHolds} from '../actions/hold';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {age} from '../format';
import {refreshAll, usePoll} from '../poll';
import {Act} from '../ui/dialog';
import {Bytes} from '../ui/message';
import {Command, Loaded, Section, Time, Unit} from '../ui/parts';
import {Pager, Table, useCursors} from '../ui/table';

const holdsOnAPage = 20;

interface Place {
  fromPartition: number;
  fromPosition: bigint;
}

/** A host's page may be short, so one page of the screen can take several calls. */
async function readPage(queue: QueueRef, group: string, from: Place | undefined, o: CallOptions) {
  const holds: Hold[] = [];
  let next = from;
  do {
    const page = await api.holds.listHolds(
      {queue: queue.name, group, ...next, limit: holdsOnAPage - holds.length}, of(queue, o));
    holds.push(...page.holds);
    next = page.nextPosition > 0 ? {fromPartition: page.nextPartition, fromPosition: page.nextPosition} : undefined;
  } while (next && holds.length < holdsOnAPage);
  return {holds, next};
}

function HoldList({queue, group: {name, account}}: {queue: QueueRef; group: Group}) {
  const fleet = useFleet();
  const [admin, now] = [may(fleet, 'admin', queue), fleet.nowUnixMs];
  const cursors = useCursors<Place>();
  const poll = usePoll([queue, name, cursors.at], o => readPage(queue, name, cursors.at, o),
    {version: [account?.retrying, account?.throttled].join()});
  return <Loaded poll={poll}>{({holds, next}) => <>
    <Table label="Holds" rows={holds.filter(h => h.untilUnixMs > now)} id={h => `${h.partition}/${h.key.join()}`}
      empty={`The group ${name} has no ${cursors.at ? 'more ' : ''}holds.`} columns={[
        {title: 'Key', class: 'clip', cell: h => h.key.length ? <Bytes data={h.key}/> : <Unit>the whole group</Unit>},
        {title: 'Until', class: 'whole minor', cell: h => <Time at={h.untilUnixMs}/>},
        {title: 'Ends in', class: 'n', cell: h => age(h.untilUnixMs - now)},
        {title: 'Released message', class: 'n minor', cell: h => h.address > 0 && `${h.partition}:${h.address}`},
        admin && {title: 'Actions', class: 'n',
          cell: h => <Act kind="plain" action={() => liftHolds(queue, name, h)}>Lift</Act>},
      ]}/>
    <Pager back={cursors.back} next={next && (() => cursors.go(next))}/>
    {admin && holds.length > 1 && <div class="acts"><Act action={() => liftHolds(queue, name)}>Lift all</Act></div>}
    <Command cli={{verb: 'group holds', args: [queue.name, name], tenant: queue.tenant}}/>
  </>}</Loaded>;
}

/** The list wakes all partitions, so it waits until the user asks. */
export function Holds({queue, groups}: {queue: QueueRef; groups: Group[]}) {
  const [name, setName] = useState('');
  const [asked, setAsked] = useState(false);
  const group = groups.find(g => g.name === name) ?? groups[0];
  const submit = (e: Event) => {
    e.preventDefault();
    setAsked(true);
    refreshAll();
  };
  return <Section title="Holds">
    <form class="ask" onSubmit={submit}>
      <select name="holds" aria-label="Holds of the group" value={group?.name}
        onInput={e => setName(e.currentTarget.value)}>
        {groups.map(g => <option>{g.name}</option>)}
      </select>
      <button>List the holds</button>
    </form>
    {asked && group && <HoldList key={group.name} queue={queue} group={group}/>}
  </Section>;
}
