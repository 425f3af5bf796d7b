// The words for a queue's concerns.
import type {QueueStats} from '../gen/tierq/v1/monitor_pb';
import {list, num, plural} from './format';

export interface Concern {
  /** A few words, for a list. */
  note: string;
  /** What the concern means, and what to do. */
  text: string;
  tone: 'bad' | 'warn' | 'info';
}

/** The first few groups whose messages nobody receives. */
function idleGroups(names: string[]): string {
  const shown = 3;
  const more = names.length > shown ? ` and ${num(names.length - shown)} more` : '';
  return `${names.length === 1 ? 'group' : 'groups'} ${names.slice(0, shown).join(', ')}${more}`;
}

function concernOf(name: string, {load, groupsWithoutConsumer: idle}: QueueStats): Concern {
  const waiting = load ? `${plural(load.waiting, 'message is', 'messages are')} waiting. ` : '';
  const dead = load ? plural(load.dead, 'dead letter') : 'dead letters';
  const known: Record<string, [Concern['tone'], string, string]> = {
    'stopped': ['bad', 'unavailable', 'A partition accepts no publishes or acks until its hosts are back.'],
    'unknown': ['bad', 'no report', 'The leader of a partition does not report. The Hosts screen says why.'],
    'read-only': ['bad', 'read-only', 'Publishes are refused. Deliveries and acks continue.'],
    'full': ['bad', 'nearly full', 'A partition is at 90 % of a limit or more. Consume, purge, or raise the limit.'],
    'parked': ['warn', 'dead letters parked', 'Dead letters cannot move to their dead-letter queue. None is lost.'],
    'dead': ['warn', dead, 'Some messages were rejected or ran out of attempts. You can redrive them.'],
    'no-consumer': idle.length > 0 && load?.groups !== 1
      ? ['warn', `no consumer in ${idleGroups(idle)}`, `No consumer receives the messages of ${idleGroups(idle)}.`]
      : ['warn', 'no consumer', `${waiting}No consumer is receiving.`],
    'in-flight-limit': ['warn', 'at its in-flight limit', 'A group has reached its limit of messages in flight.'],
    'paused': ['info', 'paused', `Deliveries are paused until somebody resumes them. ${waiting}`.trim()],
  };
  const [tone, note, text] = known[name] ?? ['warn', name, ''];
  return {tone, note, text};
}

/** A dead-letter queue usually has no consumer, so its dead letters take the place of that concern. */
export function concernsOf(q: QueueStats): Concern[] {
  const {concerns, deadLetterSources: sources, load} = q;
  if (sources.length === 0) return concerns.map(name => concernOf(name, q));
  const letters = `${load ? plural(load.messages, 'dead letter') : 'dead letters'} from ${list(sources)}`;
  return [
    ...concerns.filter(name => name !== 'no-consumer').map(name => concernOf(name, q)),
    {tone: 'warn', note: letters, text: `This dead-letter queue stores ${letters}.`},
  ];
}
