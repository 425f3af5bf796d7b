import type {CallOptions} from '@connectrpc/connect';
import {useRef} from 'preact/hooks';

import type {FleetEvent} from '../../gen/tierq/v1/fleet_pb';
import {api} from '../api';
import {may, useFleet} from '../fleet';
import {list, num} from '../format';
import {folded, type HostEvent, matters} from '../news';
import {usePoll} from '../poll';
import {href} from '../route';
import {Command, Hint, Loaded, Prose, QueueLink, Time, UserText} from '../ui/parts';

function Entry({host, event: e, similar, full}: HostEvent & {full?: boolean}) {
  const sort = href('events', {event: e.event});
  return <li>
    <Time at={e.timeUnixMs}/>
    <span>
      Host {host}: {e.queue && <><QueueLink queue={{tenant: e.tenant, name: e.queue}}/>/{e.partition}, </>}
      <Prose text={e.text}/>{!full && e.event === 'quorum' && <> to {e.details.to}</>}
      {similar ? <> (<a href={sort}>{num(similar)} similar</a>)</> : null}
      {full && <small>
        <span><a href={sort}>{e.event}</a></span>
        {Object.entries(e.details).sort().map(([name, value]) => <span>{name}: <UserText text={value}/></span>)}
      </small>}
    </span>
  </li>;
}

interface Props {
  name?: string;
  /** Returns the events of one host, the oldest first. */
  read: (host: bigint, o: CallOptions) => Promise<FleetEvent[]>;
  choose: (newestFirst: HostEvent[]) => HostEvent[];
  empty: string;
  full?: boolean;
}

/** Each full host keeps its own events. The list has the newest of all that answer. */
function EventList({name, read, choose, empty, full}: Props) {
  const hosts = useFleet().hosts.flatMap(({host}) => host?.role === 'full' ? host : []);
  const alive = hosts.filter(h => h.alive).map(h => h.id);
  const poll = usePoll([alive, name], async o => {
    const asked = await Promise.allSettled(alive.map(async host => ({host, events: await read(host, o)})));
    const [first] = asked;
    if (first?.status === 'rejected' && asked.every(a => a.status === 'rejected')) throw first.reason;
    const answers = asked.flatMap(a => a.status === 'fulfilled' ? a.value : []);
    const all = answers.flatMap(({host, events}) => events.toReversed().map(event => ({host, event})))
      .sort((a, b) => Number(b.event.timeUnixMs - a.event.timeUnixMs));
    return {answered: answers.map(a => a.host), events: choose(all)};
  }, {everyMs: 3000, timeoutMs: 3000, keep: true});
  return <Loaded poll={poll}>{({answered, events}) => {
    const missing = hosts.filter(h => !answered.includes(h.id)).map(h => `host ${h.id}`);
    return <>
      <ol class="events">{events.map(e => <Entry key={`${e.host}/${e.event.seq}`} {...e} full={full}/>)}</ol>
      {events.length === 0 && <p class="empty">{empty}</p>}
      {missing.length > 0 && <Hint>The events of {list(missing)} are missing, because no answer came.</Hint>}
    </>;
  }}</Loaded>;
}

/** As many as a host keeps. */
const keptEvents = 2000;

/** Routine events can bury the others, so this reads all events of a host once, and then only the new ones. */
export function ImportantEvents() {
  const {hosts} = useFleet();
  const known = useRef(new Map<bigint, {after: bigint; uptimeMs: bigint; events: FleetEvent[]}>()).current;
  const read = async (host: bigint, o: CallOptions) => {
    const uptimeMs = hosts.find(h => h.host?.id === host)?.reading?.uptimeMs ?? 0n;
    if (uptimeMs < (known.get(host)?.uptimeMs ?? 0n)) known.delete(host); // A restart numbers the events from 1 again.
    const {after = 0n, events: old = []} = known.get(host) ?? {};
    const answer = await api.fleet.listEvents({host, after, limit: keptEvents}, o);
    const events = [...old, ...answer.events.filter(matters)].slice(-keptEvents);
    known.set(host, {after: answer.newest, uptimeMs, events});
    return events;
  };
  return <>
    <EventList read={read} choose={all => folded(all).slice(0, 6)} empty="The hosts report only routine events."/>
    <Hint><a href="#/events">All events</a></Hint>
  </>;
}

const shownEvents = 200;

export function Events({params}: {params: URLSearchParams}) {
  const name = params.get('event') ?? '';
  const operator = may(useFleet(), 'operator');
  return <>
    <div class="say">
      <h1>Events{name && <> named <UserText text={name}/></>}</h1>
      <p>
        {operator ? `These are the newest ${shownEvents} events of the full hosts. The hosts’ logs have all events.`
          : 'Only an operator sees events.'}
        {name && <> <a href={href('events')}>Show all events</a></>}
      </p>
    </div>
    {operator && <>
      <Command cli={{verb: 'events', flags: {event: name !== '' && name}}}/>
      <EventList name={name} choose={all => all.slice(0, shownEvents)} empty="The hosts remember no such event." full
        read={async (host, o) => (await api.fleet.listEvents({host, limit: shownEvents, event: name}, o)).events}/>
    </>}
  </>;
}
