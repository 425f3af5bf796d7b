import type {Finding, FindingGroup} from '../../gen/tierq/v1/monitor_pb';
import {num} from '../format';
import {queueHref} from '../route';
import {Hint, Prose} from './parts';

export function Examples({examples, count}: {examples: Finding[]; count: number}) {
  return <>
    <ul class="examples">{examples.map(f => {
      const target = f.queue ? queueHref({tenant: f.tenant, name: f.queue}) : f.host ? '#/hosts' : undefined;
      return <li>{f.subject && <><a href={target}>{f.subject}</a>: </>}<Prose text={f.detail}/></li>;
    })}</ul>
    {count > examples.length && <Hint>
      {num(count - examples.length)} more are not listed here. <code>tierq doctor</code> lists all findings.
    </Hint>}
  </>;
}

/** The items of a list of class `needs`. */
export function Findings({groups}: {groups: FindingGroup[]}) {
  return <>{groups.map(g =>
    <li key={`${g.check} ${g.result}`} class={g.result === 'fail' ? 'bad' : 'warn'} data-check={g.check}>
      <h3>{g.title}</h3>
      <span class={g.result === 'fail' ? 'tone bad' : 'tone warn'}>{g.result === 'fail' ? 'fails' : 'warning'}</span>
      <p><Prose text={g.remedy}/></p>
      <details>
        <summary>What the check “{g.check}” has found</summary>
        <Examples examples={g.examples} count={g.count}/>
      </details>
    </li>)}
  </>;
}
