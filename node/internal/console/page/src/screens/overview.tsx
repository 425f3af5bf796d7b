import {type NextLoss, type OverviewResponse, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {createQueue} from '../actions/queue';
import {api} from '../api';
import {may, useFleet} from '../fleet';
import {list, num, plural} from '../format';
import {current, usePoll} from '../poll';
import {href, queueHref} from '../route';
import {Act} from '../ui/dialog';
import {Examples, Findings} from '../ui/findings';
import {History} from '../ui/history';
import {Hint, Loaded, QueueName, Section, Unit} from '../ui/parts';
import {concernsOf} from '../ui/stats';
import {Table} from '../ui/table';
import {LatestEvents} from './events';
import {HostTable} from './hosts';

function aboutHosts(fleet: OverviewResponse): string {
  const silent = fleet.hosts.flatMap(({host}) => host && !host.alive ? String(host.id) : []);
  if (silent.length > 3) return `${silent.length} hosts are silent. `;
  if (silent.length > 1) return `Hosts ${list(silent)} are silent. `;
  return silent.length > 0 ? `Host ${list(silent)} is silent. ` : '';
}

/** Says whether all is well, and what the next failure would cost. */
function aboutQueues({queues: q, hosts, findings}: OverviewResponse): string {
  if (!q?.total) return 'There is no queue yet.';
  const all = q.total === 1 ? 'The only queue' : q.total === 2 ? 'Both queues' : `All ${num(q.total)} queues`;
  const some = (n: number, one: string, many: string) =>
    `${n === q.total ? all : `${num(n)} of ${num(q.total)} queues`} ${n === 1 ? one : many}`;
  if (q.stopped > 0) return `${some(q.stopped, 'stands', 'stand')} still.`;
  if (q.unknown > 0) return `${some(q.unknown, 'has', 'have')} no host that reports.`;
  if (q.readOnly > 0) return `${some(q.readOnly, 'refuses', 'refuse')} publishes.`;
  const work = some(q.total, 'works', 'work');
  if (hosts.length === 1) return `${work}, on a single server with one disk.`;
  if (q.atRisk > 0) {
    const which = q.atRisk === q.total ? '' : `${num(q.atRisk)} of them `;
    const more = hosts.every(({host}) => host?.alive) ? 'the wrong' : 'one more';
    return `${work}, but ${which}would not if ${more} host stopped.`;
  }
  if (findings.some(f => f.result === 'fail')) return `${work}, but a check fails.`;
  return `${work}, and any one host can stop without harm.`;
}

const shownConcerns = 5;

function Needs() {
  const {findings} = useFleet();
  const poll = usePoll('concerns', o =>
    api.monitor.listQueueStats({allTenants: true, view: QueueView.CONCERNS, limit: shownConcerns}, o));
  const page = current(poll);
  // The findings cover the queues whose trouble lies with the hosts.
  const queues = (page?.queues ?? []).filter(q => !['stopped', 'unknown'].includes(q.concerns[0] ?? ''));
  const urgent = findings.length > 0 || queues.some(q => concernsOf(q)[0]?.tone !== 'info');
  return <Section title={urgent ? 'Needs you' : 'Nothing urgent'}>
    <ol class="needs">
      <Findings groups={findings}/>
      {queues.map(q => {
        const concerns = concernsOf(q);
        const dead = q.concerns[0] === 'dead';
        return <li key={`${q.tenant}/${q.name}`} class={concerns[0]?.tone}>
          <h3><a href={queueHref(q)}><QueueName queue={q}/>: {concerns.map(c => c.note).join(', ')}</a></h3>
          <a href={queueHref(q, dead ? 'dead' : 'queues')}>{dead ? 'See reasons' : 'See queue'}</a>
          <p>{concerns[0]?.text}</p>
        </li>;
      })}
    </ol>
    <Loaded poll={poll}>{({matched}) => matched > queues.length
      ? <Hint><a href={href('queues', {view: 'concerns'})}>{plural(matched, 'queue needs', 'queues need')} a look</a></Hint>
      : findings.length + matched === 0 && <p class="empty">The checks find nothing, and no queue needs a look.</p>}
    </Loaded>
  </Section>;
}

function Loss({loss, total}: {loss: NextLoss; total: number}) {
  const harmed = loss.stopped + loss.readOnly;
  if (harmed === 0) return <>none</>;
  return <details>
    <summary>
      <span>{[loss.stopped > 0 && plural(loss.stopped, 'stands still', 'stand still'),
        loss.readOnly > 0 && `${num(loss.readOnly)} read-only`].filter(Boolean).join(', ')}</span>
      <span class="track"><span class="bar" style={{inlineSize: `${harmed / total * 100}%`}}/></span>
    </summary>
    <Examples examples={loss.examples} count={harmed}/>
  </details>;
}

function NextLosses() {
  const {nextLoss, hosts, queues} = useFleet();
  const needed = nextLoss.filter(l => l.stopped + l.readOnly > 0).map(l => String(l.host));
  const whole = hosts.every(({host}) => host?.alive);
  return <Section title={whole ? 'If a host stops now' : 'If one more host stops now'}>
    <Table label="The loss of each host" class="loss" rows={nextLoss} id={l => l.host} columns={[
      {title: 'Host', cell: l => <>
        <a href="#/hosts">Host {l.host}</a>
        {hosts.some(({host}) => host?.id === l.host && host.role === 'witness') && <Unit>witness</Unit>}
      </>},
      {title: 'Further queues that stop', cell: l => <Loss loss={l} total={queues?.total ?? 1}/>},
    ]}/>
    {needed.length > 0 && <Hint>Leave {needed.length > 1 ? 'hosts' : 'host'} {list(needed)} running.</Hint>}
  </Section>;
}

export function Overview() {
  const fleet = useFleet();
  return <>
    <div class="say">
      <h1>{aboutHosts(fleet)}{aboutQueues(fleet)}</h1>
      {!fleet.queues?.total && may(fleet, 'admin') &&
        <div class="acts"><Act kind="main" action={() => createQueue(fleet)}>Create a queue</Act></div>}
    </div>
    <div class="cols"><Needs/><NextLosses/></div>
    <History/>
    <div class="cols">
      <Section title="Hosts"><HostTable brief/></Section>
      {may(fleet, 'operator') && <Section title="Lately"><LatestEvents/></Section>}
    </div>
  </>;
}
