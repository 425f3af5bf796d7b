import {type NextLoss, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {createQueue} from '../actions/queue';
import {api} from '../api';
import {concernsOf} from '../concerns';
import {may, useFleet} from '../fleet';
import {list, num, plural, sentence} from '../format';
import {current, usePoll} from '../poll';
import {href, queueHref} from '../route';
import {harms, summary} from '../summary';
import {Act} from '../ui/dialog';
import {Examples, Findings} from '../ui/findings';
import {History} from '../ui/history';
import {Hint, Loaded, Prose, QueueName, Section, Unit, Warn} from '../ui/parts';
import {Table} from '../ui/table';
import {LatestEvents} from './events';
import {HostTable} from './hosts';

const shownConcerns = 5;

function Needs() {
  const {findings, hosts} = useFleet();
  const poll = usePoll('concerns', o =>
    api.monitor.listQueueStats({allTenants: true, view: QueueView.CONCERNS, limit: shownConcerns}, o));
  const page = current(poll);
  // The hosts' entries cover the queues whose trouble lies with the hosts.
  const queues = (page?.queues ?? []).filter(q => !['stopped', 'unknown'].includes(q.concerns[0] ?? ''));
  const mute = hosts.filter(h => h.host?.alive && !h.reported);
  const entries = findings.length + mute.length;
  const urgent = entries > 0 || queues.some(q => concernsOf(q)[0]?.tone !== 'info');
  return <Section title={urgent ? 'Needs you' : 'Nothing urgent'}>
    <ol class="needs">
      <Findings groups={findings}/>
      {mute.map(h => <li key={String(h.host?.id)} class="warn">
        <h3>Host {h.host?.id} runs, but gives no report</h3>
        <p><Prose text={sentence(h.unreported)}/> Figures that only this host has are not known.</p>
      </li>)}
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
      ? <Hint>
        <a href={href('queues', {view: 'concerns'})}>{plural(matched, 'queue needs', 'queues need')} a look</a>
      </Hint>
      : entries + matched === 0 && <p class="empty">The checks find nothing, and no queue needs a look.</p>}
    </Loaded>
  </Section>;
}

function Loss({loss}: {loss: NextLoss}) {
  const {total = 1, stopped = 0, unknown = 0} = useFleet().queues ?? {};
  const harmed = loss.stopped + loss.readOnly;
  if (harmed === 0 && unknown > 0) return <Warn>not known for {plural(unknown, 'queue')}</Warn>;
  if (harmed === 0 && stopped > 0) return <>none beside the {plural(stopped, 'that stands', 'that stand')} still</>;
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
  const {nextLoss, hosts} = useFleet();
  const needed = nextLoss.filter(harms).map(l => String(l.host));
  const whole = hosts.every(({host}) => host?.alive);
  return <Section title={whole ? 'If a host stops now' : 'If one more host stops now'}>
    <Table label="The loss of each host" class="loss" rows={nextLoss} id={l => l.host} columns={[
      {title: 'Host', cell: l => <>
        <a href="#/hosts">Host {l.host}</a>
        {hosts.some(({host}) => host?.id === l.host && host.role === 'witness') && <Unit>witness</Unit>}
      </>},
      {title: 'Queues that stop', cell: l => <Loss loss={l}/>},
    ]}/>
    {needed.length > 0 && <Hint>Leave {needed.length > 1 ? 'hosts' : 'host'} {list(needed)} running.</Hint>}
  </Section>;
}

export function Overview() {
  const fleet = useFleet();
  return <>
    <div class="say">
      <h1>{summary(fleet)}</h1>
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
