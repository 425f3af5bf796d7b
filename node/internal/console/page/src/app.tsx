import type {ComponentChildren} from 'preact';
import {useErrorBoundary, useLayoutEffect, useRef} from 'preact/hooks';

import type {OverviewResponse} from '../gen/tierq/v1/monitor_pb';
import {api, type Problem} from './api';
import {FleetContext, queueAt, useFleet} from './fleet';
import {Header, screenTitles} from './header';
import {useKeys} from './keys';
import {current, usePoll} from './poll';
import {type Route, route} from './route';
import {Access} from './screens/access';
import {AllSchedules} from './screens/allschedules';
import {Dead} from './screens/dead';
import {Delayed} from './screens/delayed';
import {Events} from './screens/events';
import {Hosts} from './screens/hosts';
import {JobPage} from './screens/job';
import {Overview} from './screens/overview';
import {Queue} from './screens/queue';
import {Queues} from './screens/queues';
import {SignIn} from './screens/signin';
import {Trail} from './screens/trail';
import {token, zone} from './settings';
import {useStore} from './store';
import {dialog, notice} from './ui/dialog';
import {Hint, Prose} from './ui/parts';

function Screen({at}: {at: Route}) {
  const queue = queueAt(at, useFleet());
  switch (at.screen) {
    case '': return <Overview/>;
    case 'queues':
      return queue ? <Queue key={`${queue.tenant}/${queue.name}`} queue={queue} params={at.params}/>
        : <Queues params={at.params}/>;
    case 'dead': return <Dead queue={queue} params={at.params}/>;
    case 'delayed': return <Delayed queue={queue} params={at.params}/>;
    case 'jobs':
      return queue ? <JobPage tenant={queue.tenant} id={queue.name}/>
        : <div class="say"><h1>Find a job</h1><p>Paste a job's id, such as mail/0/17, into the search above.</p></div>;
    case 'schedules': return <AllSchedules params={at.params}/>;
    case 'hosts': return <Hosts/>;
    case 'events': return <Events params={at.params}/>;
    case 'access': return <Access params={at.params}/>;
    case 'trail': return <Trail params={at.params}/>;
    default: return <div class="say"><h1>The console has no such page.</h1><p><a href="#/">Overview</a></p></div>;
  }
}

/** Keeps a screen that has failed from standing with its last figures. */
function Guard({children}: {children: ComponentChildren}) {
  const error: unknown = useErrorBoundary(reportError)[0];
  if (!error) return children;
  return <div class="say"><h1>The console could not draw this page.</h1><p>Reload the page.</p></div>;
}

function Unreachable({problem, last}: {problem: Problem; last?: OverviewResponse}) {
  const host = last ? `Host ${last.host}` : 'The host';
  const others = (last?.hosts ?? []).flatMap(({host: h}) => h?.api && h.alive && h.id !== last?.host ? h : []);
  const what = problem.unsupported ? 'runs a version without the console'
    : problem.name ? 'refuses the call' : 'does not answer';
  return <div class="say" role="alert">
    <h1>{host}, which serves this page, {what}.</h1>
    <p>The page hides all numbers until the host answers, and tries again every second.</p>
    <Hint>Last error: <Prose text={problem.text}/></Hint>
    {others.map(h => <p><a href={`${location.protocol}//${h.api}/console/${location.hash}`}>
      Open the console of host {h.id}</a></p>)}
  </div>;
}

function Notice() {
  const content = useStore(notice);
  useLayoutEffect(() => {
    if (typeof content !== 'string') return; // A failure stays until it is dismissed.
    const timer = setTimeout(() => notice.set(undefined), 20_000);
    return () => clearTimeout(timer);
  }, [content]);
  return <div role="status" class="notices">{content && <div class="notice">
    <p>{content}</p>
    <button type="button" class="plain" onClick={() => notice.set(undefined)}>Dismiss</button>
  </div>}</div>;
}

/** Every role may read the overview, so NOT_PERMITTED means a JWT that no rule matches. */
const wantsToken = (problem?: Problem) =>
  ['NOT_AUTHENTICATED', 'AUTH_FAILED', 'TOKEN_EXPIRED', 'NOT_PERMITTED'].includes(problem?.name ?? '');

export function App() {
  useStore(zone);
  useKeys();
  const at = useStore(route);
  const secret = useStore(token);
  const open = useStore(dialog);
  const poll = usePoll(secret, o => api.monitor.overview({allTenants: true}, o),
    {everyMs: 1000, timeoutMs: 3000, lasting: wantsToken});
  const signedOut = wantsToken(poll.problem);
  const fleet = signedOut ? undefined : poll.data;
  const main = useRef<HTMLElement>(null);
  const place = `${at.screen}/${['queues', 'jobs'].includes(at.screen) ? at.queue : ''}`;
  const title = at.queue || (screenTitles.get(at.screen) ?? (at.screen === 'jobs' ? 'Find a job' : 'No such page'));

  useLayoutEffect(() => {
    document.title = `${title} · TierQ`;
  }, [title]);
  useLayoutEffect(() => () => {
    dialog.set(undefined);
    scrollTo(0, 0);
    main.current?.focus({preventScroll: true});
  }, [place, secret]);
  useLayoutEffect(() => notice.set(undefined), [secret]);

  return <FleetContext.Provider value={fleet}>
    <button type="button" class="skip" onClick={() => main.current?.focus()}>Skip to the content</button>
    <Header screen={at.screen} fleet={current(poll)} signedIn={secret !== '' && !signedOut}/>
    <main ref={main} tabIndex={-1}>
      {poll.problem &&
        (signedOut ? <SignIn problem={poll.problem}/> : <Unreachable problem={poll.problem} last={fleet}/>)}
      {!poll.fresh && !poll.problem && <p class="hint loading">Loading…</p>}
      {fleet && <div hidden={!poll.fresh}><Guard key={place}><Screen at={at}/></Guard></div>}
      {fleet && <><Notice/>{open}</>}
    </main>
    <footer>
      {poll.fresh && fleet && <>Fleet {fleet.fleetId}, as host {fleet.host} sees it. TierQ {fleet.version}. </>}
      Press <kbd>?</kbd> for keyboard shortcuts.
    </footer>
  </FleetContext.Provider>;
}
