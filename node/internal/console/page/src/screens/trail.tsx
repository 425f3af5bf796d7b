import {useLayoutEffect, useState} from 'preact/hooks';

import type {Trail as TrailQueue} from '../../gen/tierq/v1/monitor_pb';
import type {Act} from '../act';
import {problemOf} from '../api';
import {may, useFleet} from '../fleet';
import {num} from '../format';
import {parsePast} from '../parse';
import {refreshAll, usePoll} from '../poll';
import {href} from '../route';
import {zone} from '../settings';
import {readable} from '../text';
import {newestActs, type TrailQuery} from '../trail';
import {CloseButton, dialog, Dialog} from '../ui/dialog';
import {Bad, Command, Hint, Loaded, QueueLink, Time, Unit, UserText, Warn} from '../ui/parts';
import {Table} from '../ui/table';

const shownActs = 100;

const filters = [
  ['tenant', 'Tenant', ''], ['queue', 'Queue', ''], ['call', 'Operation begins with', 'such as Purge'],
  ['caller', 'Caller', 'name or id'], ['since', 'Since', 'such as 2h'],
] as const;

function Filters({params}: {params: URLSearchParams}) {
  const [typed, setTyped] = useState(Object.fromEntries(params));
  useLayoutEffect(() => setTyped(Object.fromEntries(params)), [params]);
  return <form class="search" role="search" aria-label="Audit log" onSubmit={e => {
    e.preventDefault();
    location.hash = href('trail', typed);
    refreshAll();
  }}>
    {filters.map(([name, label, placeholder]) => <label class="field">
      <span>{label}</span>
      <input name={name} value={typed[name] ?? ''} placeholder={placeholder} autocomplete="off" autocapitalize="off"
        spellcheck={false} onInput={({currentTarget: {value}}) => setTyped(old => ({...old, [name]: value}))}/>
    </label>)}
    <div class="go"><button class="main">Search</button></div>
  </form>;
}

function Outcome({act: {outcome, code, skipped}}: {act: Act}) {
  if (outcome === 'done') return <>done</>;
  return <>
    {outcome === 'refused' ? <Bad>denied</Bad> : <Warn>{outcome}</Warn>}
    <span class="minor">
      <Unit><UserText text={code}/>{skipped > 0 && `, after ${num(skipped)} unrecorded denials`}</Unit>
    </span>
  </>;
}

function Caller({act: {caller, tokenId}}: {act: Act}) {
  if (caller) return <UserText text={caller}/>;
  return <Unit>{tokenId ? <UserText text={`token ${tokenId}`}/> : 'no valid token'}</Unit>;
}

function showRecord(act: Act): void {
  dialog.set(<Dialog title={<UserText text={act.call}/>}>
    <pre class="text" tabIndex={0}>{readable(act.body, act.body.length).text}</pre>
    <div class="acts"><CloseButton>Close</CloseButton></div>
  </Dialog>);
}

function Acts({trail, query}: {trail: TrailQueue; query: TrailQuery}) {
  // A filter may read the whole trail, so the clock repeats only the plain list.
  const version = Object.values(query).some(Boolean) ? 0 : undefined;
  const poll = usePoll([trail, query], o => newestActs(trail, query, shownActs, o),
    {version, everyMs: 5000, timeoutMs: 15_000});
  const {tenant, queue, call, caller, sinceUnixMs} = query;
  const since = sinceUnixMs ? new Date(Number(sinceUnixMs)).toISOString() : '';
  const flags = Object.fromEntries(Object.entries({queue, call, caller, since}).filter(([, value]) => value));
  const missing = poll.problem?.name === 'UNKNOWN_QUEUE' || poll.problem?.text.includes('no tenant');
  return <>
    {missing && <p class="problem" role="alert">
      The audit log’s queue does not exist, so nothing is recorded. This command says how to create the queue.
    </p>}
    <Command cli={{verb: 'trail', flags: {...flags, tenant: tenant !== '' && tenant}}}/>
    {!missing && <Loaded poll={poll}>{acts => <>
      <Table label="Audit log" rows={acts} id={a => a.id} empty="No record matches." columns={[
        {title: 'Operation', class: 'text', cell: a =>
          <button type="button" class="plain" onClick={() => showRecord(a)}><UserText text={a.call}/></button>},
        {title: 'Outcome', cell: a => <Outcome act={a}/>},
        {title: 'Caller', class: 'text', cell: a => <Caller act={a}/>},
        {title: 'Tenant', class: 'text minor', cell: a => <UserText text={a.tenant}/>},
        {title: 'Queue', class: 'text', cell: a => <UserText text={a.queue}/>},
        {title: 'Time', class: 'whole', cell: a => <Time at={a.unixMs}/>},
      ]}/>
      {acts.length === shownActs && <Hint>These are the newest {shownActs}. Filter to find older records.</Hint>}
    </>}</Loaded>}
  </>;
}

function queryOf(params: URLSearchParams, now: bigint): TrailQuery | string {
  const [tenant = '', queue = '', call = '', caller = '', since = ''] = filters.map(([f]) => params.get(f)?.trim());
  if (!/^[\w.-]*$/.test(tenant + queue)) return 'Tenant and queue: use one whole name in each field';
  if (!/^[A-Za-z:]{0,64}$/.test(call)) return 'Operation: use a name or its beginning, such as PurgeQueue or Purge';
  try {
    return {tenant, queue, call, caller, sinceUnixMs: parsePast('Since', since, now, Boolean(zone.value))};
  } catch (error) {
    return problemOf(error).text;
  }
}

/** Reads "2h ago" once, so that the clock begins no new search. */
function Search({trail, params}: {trail: TrailQueue; params: URLSearchParams}) {
  const [query] = useState(queryOf(params, useFleet().nowUnixMs));
  return typeof query === 'string' ? <p class="problem" role="alert">{query}</p> : <Acts trail={trail} query={query}/>;
}

export function Trail({params}: {params: URLSearchParams}) {
  const fleet = useFleet();
  const {trail} = fleet;
  if (!trail) {
    return <div class="say"><h1>Audit log</h1><p>{may(fleet, 'operator')
      ? <>The audit log is off. To turn it on, name a queue under <code>trail</code> in each host’s file.</>
      : 'Reading the audit log needs an operator’s token, or a token that may consume its queue.'}</p></div>;
  }
  return <>
    <div class="say">
      <h1>Audit log</h1>
      <p>
        The hosts record admin operations and denied calls
        in <QueueLink queue={{tenant: trail.tenant, name: trail.queue}}/>.
        An operation with an unknown outcome is still running, or may have taken effect.
      </p>
    </div>
    <Filters params={params}/>
    <Search key={params.toString()} trail={trail} params={params}/>
  </>;
}
