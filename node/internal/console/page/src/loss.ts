// The wording of a preview, as the commands have it.
import type {Loss} from '../gen/tierq/v1/tierq_pb';
import {plural} from './format';

type Counts = Pick<Loss, 'unfinished' | 'dead' | 'unmatched' | 'finished' | 'incomplete'>;

/** Words the counts as the object of a sentence, such as "3 unfinished messages and 1 dead letter". */
export function lossText({unfinished, dead, unmatched, finished, incomplete}: Counts): string {
  const parts = [
    unfinished > 0 && plural(unfinished, 'unfinished message'),
    dead > 0 && plural(dead, 'dead letter'),
    unmatched > 0 && plural(unmatched, 'unmatched message'),
    finished > 0 && `${plural(finished, 'message')} kept for replay`,
  ].filter(Boolean);
  const text = [parts.slice(0, -1).join(', '), parts.at(-1)].filter(Boolean).join(' and ');
  if (!incomplete) return text || 'no unfinished message';
  return `${text ? `at least ${text}` : 'an unknown number of messages'} (${incomplete})`;
}
