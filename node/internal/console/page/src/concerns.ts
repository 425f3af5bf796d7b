// The words for a queue's concerns.
import type {QueueStats} from '../gen/tierq/v1/monitor_pb';
import {num, plural} from './format';

export interface Concern {
  /** A few words, for a list. */
  note: string;
  /** What the concern means, and what to do. */
  text: string;
  tone: 'bad' | 'warn' | 'info';
}

/** The first few groups whose messages nobody holds or asks for. */
function idleGroups(names: string[]): string {
  const shown = 3;
  const more = names.length > shown ? ` and ${num(names.length - shown)} more` : '';
  return `${names.length === 1 ? 'group' : 'groups'} ${names.slice(0, shown).join(', ')}${more}`;
}

function concernOf(name: string, {load, groupsWithoutConsumer: idle}: QueueStats): Concern {
  const waiting = load ? `${plural(load.waiting, 'message waits', 'messages wait')}. ` : '';
  const dead = load ? plural(load.dead, 'dead letter') : 'dead letters';
  const known: Record<string, [Concern['tone'], string, string]> = {
    'stopped': ['bad', 'stands still', 'A partition stands still: it takes and acks nothing until its hosts are back.'],
    'unknown': ['bad', 'no report', 'The leader of a partition gives no report. The screen Hosts says why.'],
    'read-only': ['bad', 'read-only', 'Publishes are refused. Deliveries and acks go on.'],
    'full': ['bad', 'nearly full', 'A partition is at 90 % of a limit or more. Consume, purge, or raise the limit.'],
    'parked': ['warn', 'dead letters parked', 'Dead letters cannot move on to their dead-letter queue. None is lost.'],
    'dead': ['warn', dead, 'Messages were rejected or ran out of attempts. They are kept, and can be sent again.'],
    'no-consumer': idle.length > 0 && load?.groups !== 1
      ? ['warn', `no consumer in ${idleGroups(idle)}`,
        `No consumer holds or asks for a message of ${idleGroups(idle)}.`]
      : ['warn', 'no consumer', `${waiting}No consumer holds or asks for any.`],
    'in-flight-limit': ['warn', 'at its in-flight limit', 'A group’s consumers hold as many messages as they may.'],
    'paused': ['info', 'paused', `Deliveries are paused until somebody resumes them. ${waiting}`.trim()],
  };
  const [tone, note, text] = known[name] ?? ['warn', name, ''];
  return {tone, note, text};
}

export const concernsOf = (q: QueueStats): Concern[] => q.concerns.map(name => concernOf(name, q));
