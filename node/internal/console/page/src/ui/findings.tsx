import type {Card, Finding, FindingGroup, QueueStats} from '../../gen/tierq/v1/monitor_pb';
import {concernsOf} from '../concerns';
import {num} from '../format';
import {listHref, queueHref} from '../route';
import {Hint, Prose, QueueName} from './parts';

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

const levels: Record<string, [tone: string, word: string]> = {
  fail: ['bad', 'failure'], urgent: ['bad', 'urgent'], warn: ['warn', 'warning'], note: ['info', 'note'],
};

const Remedy = ({of}: {of: FindingGroup}) => <p><Prose text={of.remedy} runbook={of.runbook}/></p>;

/** The screen of the queue that all findings of a group are about, if there is one. */
function onlyQueueHref({examples, count}: FindingGroup): string | undefined {
  const [only, ...others] = new Set(examples.map(f => f.queue && queueHref({tenant: f.tenant, name: f.queue})));
  return only && others.length === 0 && count === examples.length ? only : undefined;
}

function Concerns({queue}: {queue: QueueStats}) {
  return <a href={queueHref(queue)}><QueueName queue={queue}/>: {concernsOf(queue).map(c => c.note).join(', ')}</a>;
}

function ConcernCard({queue, tone}: {queue: QueueStats; tone: string}) {
  const [gravest] = queue.concerns;
  const [source] = gravest === 'no-consumer' ? queue.deadLetterSources : [];
  const dead = gravest === 'dead' || source !== undefined;
  const state = dead ? 'dead' : gravest === 'in-flight-limit' ? 'in-flight' : 'backlog';
  const [group = ''] = gravest === 'no-consumer' && !dead ? queue.groupsWithoutConsumer : [];
  return <li class={tone}>
    <h3><Concerns queue={queue}/></h3>
    <a href={listHref({...queue, name: source ?? queue.name}, state, {group})}>
      {dead ? 'See dead letters' : 'See messages'}
    </a>
    <p>{concernsOf(queue)[0]?.text}</p>
  </li>;
}

/** The title of each effect stays in sight, and opens its remedy. */
function Effects({card: {effects, queue}}: {card: Card}) {
  return (effects.length > 0 || queue) && <div class="effects">
    <h4>Related findings</h4>
    {effects.map((g, i) => <details key={`${g.check} ${i}`} data-effect={g.check}>
      <summary class={g.result === 'fail' ? 'tone bad' : undefined}>{g.title}</summary>
      <Remedy of={g}/>
      <Examples examples={g.examples} count={g.count}/>
    </details>)}
    {queue && <p><Concerns queue={queue}/></p>}
  </div>;
}

/** The cards come folded and sorted from the host. */
export function Cards({cards}: {cards: Card[]}) {
  return <ol class="needs">{cards.map(card => {
    const {cause, queue, level} = card;
    const [tone, word] = levels[level] ?? ['warn', level];
    if (!cause) return queue && <ConcernCard key={`${queue.tenant}/${queue.name}`} queue={queue} tone={tone}/>;
    // A title changes with its count, which must not close what the user has opened.
    const key = `${cause.check} ${cause.title.replace(/^[\d,]+/, '')}`;
    return <li key={key} class={tone} data-check={cause.check}>
      <h3><a href={onlyQueueHref(cause)}>{cause.title}</a></h3>
      <span class={`tone ${tone}`}>{word}</span>
      <Remedy of={cause}/>
      <details>
        <summary>Details of the check “{cause.check}”</summary>
        <Examples examples={cause.examples} count={cause.count}/>
      </details>
      <Effects card={card}/>
    </li>;
  })}</ol>;
}

export const headingOf = (cards: Card[]): string =>
  cards.some(card => card.level !== 'note') ? 'Needs attention' : 'Nothing urgent';
