import type {FleetEvent} from '../../gen/tierq/v1/fleet_pb';
import {api} from '../api';
import {may, useFleet} from '../fleet';
import {list} from '../format';
import {usePoll} from '../poll';
import {changed, href} from '../route';
import {Command, Hint, Loaded, Prose, QueueLink, Time, UserText} from '../ui/parts';

function Entry({host, event: e, full}: {host: bigint; event: FleetEvent; full?: boolean}) {
  return <li>
    <Time at={e.timeUnixMs}/>
    <span>
      Host {host}: {e.queue && <><QueueLink queue={{tenant: e.tenant, name: e.queue}}/>/{e.partition}, </>}
      <Prose text={e.text}/>{!full && e.event === 'quorum' && <> to {e.details.to}</>}
      {full && <small>
        <span><a href={changed({event: e.event})}>{e.event}</a></span>
        {Object.entries(e.details).sort().map(([name, value]) => <span>{name}: <UserText text={value}/></span>)}
      </small>}
    </span>
  </li>;
}

/** Each full host keeps its own events. The list has the newest of all that answer. */
function EventList({limit, name = '', full}: {limit: number; name?: string; full?: boolean}) {
  const hosts = useFleet().hosts.flatMap(({host}) => host?.role === 'full' ? host : []);
  const alive = hosts.filter(h => h.alive).map(h => h.id);
  const poll = usePoll([alive, name], async o => {
    const asked = await Promise.allSettled(alive.map(host => api.fleet.listEvents({host, limit, event: name}, o)));
    const [first] = asked;
    if (first?.status === 'rejected' && asked.every(a => a.status === 'rejected')) throw first.reason;
    return asked.flatMap(a => a.status === 'fulfilled' ? a.value : []);
  }, {everyMs: 3000, timeoutMs: 3000, keep: true});
  return <Loaded poll={poll}>{answers => {
    const missing = hosts.filter(h => !answers.some(a => a.host === h.id)).map(h => `host ${h.id}`);
    const events = answers.flatMap(({host, events}) => events.toReversed().map(event => ({host, event})))
      .sort((a, b) => Number(b.event.timeUnixMs - a.event.timeUnixMs)).slice(0, limit);
    return <>
      <ol class="events">{events.map(e => <Entry key={`${e.host}/${e.event.seq}`} {...e} full={full}/>)}</ol>
      {events.length === 0 && <p class="empty">The hosts remember no such event.</p>}
      {missing.length > 0 && <Hint>No answer has come from {list(missing)}, so those events are missing.</Hint>}
    </>;
  }}</Loaded>;
}

export function LatestEvents() {
  return <><EventList limit={6}/><Hint><a href="#/events">All events</a></Hint></>;
}

export function Events({params}: {params: URLSearchParams}) {
  const name = params.get('event') ?? '';
  const operator = may(useFleet(), 'operator');
  return <>
    <div class="say">
      <h1>Events{name && <> named <UserText text={name}/></>}</h1>
      <p>
        {operator ? 'The newest 200 events of the full hosts. Their logs have all.' : 'Only an operator sees events.'}
        {name && <> <a href={href('events')}>Show all names</a></>}
      </p>
    </div>
    {operator && <>
      <Command cli={{verb: 'events', flags: {event: name !== '' && name}}}/>
      <EventList limit={200} name={name} full/>
    </>}
  </>;
}
