import {type ListQueueStatsResponse, type NextLoss, QueueView} from '../../gen/tierq/v1/monitor_pb';
import {createQueue} from '../actions/queue';
import {api} from '../api';
import {may, useFleet} from '../fleet';
import {age, list, num, plural} from '../format';
import {runs} from '../health';
import {type Polled, usePoll} from '../poll';
import {href, listHref} from '../route';
import {harms, summary} from '../summary';
import {Act} from '../ui/dialog';
import {Cards, Examples, headingOf} from '../ui/findings';
import {History} from '../ui/history';
import {Hint, Loaded, QueueLink, Section, Unit, Warn} from '../ui/parts';
import {DeadCount, linked} from '../ui/stats';
import {Table} from '../ui/table';
import {ImportantEvents} from './events';
import {HostTable} from './hosts';

function Needs() {
  const {cards, queues} = useFleet();
  const concerned = queues?.withConcerns ?? 0;
  return <Section title={headingOf(cards)}>
    <Cards cards={cards}/>
    {concerned > cards.filter(card => card.queue).length
      ? <Hint>
        <a href={href('queues', {view: 'concerns'})}>{plural(concerned, 'queue needs', 'queues need')} attention</a>
      </Hint>
      : cards.length === 0 && <p class="empty">All checks pass, and no queue needs attention.</p>}
  </Section>;
}

function Failing({poll}: {poll: Polled<ListQueueStatsResponse>}) {
  return <Section title="Failing messages"><Loaded poll={poll}>{({queues, matched, withoutLoad}) => <>
    <Table label="Failing messages" rows={queues} id={q => `${q.tenant}/${q.name}`}
      empty={`No message is retrying or dead${withoutLoad > 0 ? ' in the queues that report' : ''}.`} columns={[
        {title: 'Queue', class: 'name', cell: q => <QueueLink queue={q}/>},
        {title: 'Backlog', class: 'n', cell: q => linked(q.load?.waiting, listHref(q, 'backlog'))},
        {title: 'Retrying', class: 'n', cell: q => linked(q.load?.retrying, listHref(q, 'failed'))},
        {title: 'Dead', class: 'n', cell: q => <DeadCount queue={q}/>},
      ]}/>
    {matched > queues.length &&
      <Hint><a href={href('queues', {view: 'failing'})}>All {num(matched)} queues with failing messages</a></Hint>}
  </>}</Loaded></Section>;
}

function Loss({loss}: {loss: NextLoss}) {
  const {total = 1, stopped = 0, unknown = 0} = useFleet().queues ?? {};
  const harmed = loss.stopped + loss.readOnly;
  if (harmed === 0 && unknown > 0) return <Warn>not known for {plural(unknown, 'queue')}</Warn>;
  if (harmed === 0 && stopped > 0) return <>none beside the {num(stopped)} already unavailable</>;
  if (harmed === 0) return <>none</>;
  return <details>
    <summary>
      <span>{[loss.stopped > 0 && `${num(loss.stopped)} unavailable`,
        loss.readOnly > 0 && `${num(loss.readOnly)} read-only`].filter(Boolean).join(', ')}</span>
      <span class="track"><span class="bar" style={{inlineSize: `${harmed / total * 100}%`}}/></span>
    </summary>
    <Examples examples={loss.examples} count={harmed}/>
  </details>;
}

function NextLosses() {
  const {nextLoss, hosts} = useFleet();
  const needed = nextLoss.filter(harms).map(l => String(l.host));
  const whole = hosts.every(({host}) => runs(host) && host?.health !== 'stalled');
  return <Section title={whole ? 'If a host stops now' : 'If one more host stops now'}>
    <Table label="The loss of each host" class="loss" rows={nextLoss} id={l => l.host} columns={[
      {title: 'Host', cell: l => <>
        <a href="#/hosts">Host {l.host}</a>
        {hosts.some(({host}) => host?.id === l.host && host.role === 'witness') && <Unit>witness</Unit>}
      </>},
      {title: 'Queues affected', cell: l => <Loss loss={l}/>},
    ]}/>
    {needed.length > 0 && <Hint>Leave {needed.length > 1 ? 'hosts' : 'host'} {list(needed)} running.</Hint>}
  </Section>;
}

function LastBackup() {
  const {backup} = useFleet();
  if (!backup) return null;
  const text = backup.lastUnixMs > 0 ? `The last backup began ${age(backup.ageMs)} ago.` : 'No backup is recorded.';
  return <Hint>{backup.overdue ? <Warn>{text}</Warn> : text}</Hint>;
}

export function Overview() {
  const fleet = useFleet();
  const request = {allTenants: true, view: QueueView.FAILING, sort: 'retrying', descending: true, limit: 8};
  const failing = usePoll('failing', o => api.monitor.listQueueStats(request, o), {everyMs: 3000});
  return <>
    <div class="say">
      <h1>{summary(fleet, failing.data)}</h1>
      {!fleet.queues?.total && may(fleet, 'admin') &&
        <div class="acts"><Act kind="main" action={() => createQueue(fleet)}>Create a queue</Act></div>}
    </div>
    <div class="cols"><div><Needs/><Failing poll={failing}/></div><NextLosses/></div>
    <History/>
    <div class="cols">
      <Section title="Hosts"><HostTable brief/><LastBackup/></Section>
      {may(fleet, 'operator') && <Section title="Recent events"><ImportantEvents/></Section>}
    </div>
  </>;
}
