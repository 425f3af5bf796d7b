import type {OverviewResponse} from '../gen/tierq/v1/monitor_pb';
import {may} from './fleet';
import {clock, zoneName} from './format';
import {jobIn} from './jobid';
import {href, jobHref} from './route';
import {toggleZone, token} from './settings';
import {toggleTheme} from './theme';
import {Unit} from './ui/parts';

export const screenTitles = new Map([
  ['', 'Overview'], ['queues', 'Queues'], ['dead', 'Dead letters'], ['delayed', 'Delayed'],
  ['schedules', 'Schedules'], ['hosts', 'Hosts'], ['events', 'Events'], ['access', 'Access'], ['trail', 'Audit log'],
]);

/** The field takes a whole line of a log, which may be longer than the search of queues allows. */
function find(form: HTMLFormElement): void {
  const text = form.querySelector('input')?.value ?? '';
  const job = jobIn(text);
  location.hash = job ? jobHref(job.tenant, job.id) : href('queues', {find: text.slice(0, 255)});
  form.reset();
}

export function Header({screen, fleet, signedIn}: {screen: string; fleet?: OverviewResponse; signedIn: boolean}) {
  const screens = [...screenTitles].filter(([path]) => path !== 'trail' || fleet?.trail);
  return <header>
    <a class="logo" href="#/">
      <img src="icon.svg" alt="" width={18} height={18}/>TierQ
      {fleet && !may(fleet, 'operator') && <Unit>{fleet.caller?.tenant}</Unit>}
    </a>
    <nav aria-label="Main">{screens.map(([path, title]) =>
      <a href={href(path)} aria-current={path === screen ? 'page' : undefined}>{title}</a>)}
    </nav>
    <form role="search" onSubmit={e => {
      e.preventDefault();
      find(e.currentTarget);
    }}>
      <input id="jump" type="search" placeholder="Queue or job id" aria-label="Find a queue or job id" maxLength={4096}
        autocomplete="off" spellcheck={false}/>
    </form>
    <button type="button" class="plain" title="Times in UTC, or in your own zone" onClick={toggleZone}>
      {fleet && <time>{clock(fleet.nowUnixMs)}</time>} {zoneName()}
    </button>
    <button type="button" class="plain" aria-label="Light or dark theme" onClick={toggleTheme}>
      <svg viewBox="0 0 16 16" width={16} height={16} aria-hidden="true">
        <circle cx={8} cy={8} r={6.2}/><path d="M8 1.8a6.2 6.2 0 0 1 0 12.4z"/>
      </svg>
    </button>
    {signedIn && <button type="button" class="plain" onClick={() => token.set('')}>Sign out</button>}
  </header>;
}
