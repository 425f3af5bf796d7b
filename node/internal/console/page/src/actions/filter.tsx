import {create} from '@bufbuild/protobuf';

import {type Filter, FilterSchema, type GroupConfig} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type QueueRef} from '../api';
import {filterLines} from '../filter';
import {num, plural} from '../format';
import {type Action, type Field, Keep} from '../ui/dialog';
import {filterWarnings} from '../warnings';

export function filterField(filter?: Filter): Field {
  return {
    name: 'filter', label: 'Filter', value: filterLines(filter).join('\n'), rows: 2, maxLength: 16_384,
    hint: 'Such as type=order.*,region=eu|us. A message must match one of the lines. Empty: every message',
  };
}

const linesOf = (text: string) => text.split('\n').filter(line => line.trim() !== '');

/** Writes a changed filter into a policy, and returns the values of its flag. A host keeps a filter that is absent. */
export function applyFilter(config: GroupConfig, text: string): string[] {
  const [before, lines] = [filterField(config.filter).value, linesOf(text)];
  config.filter = undefined;
  if (text === before || lines.join('\n') === before) return [];
  config.filter = create(FilterSchema, {text: lines});
  return lines.length > 0 ? lines : ['none'];
}

export function tryFilter(queue: QueueRef): Action {
  return {
    title: `Try a filter on ${queue.name}`,
    text: 'This counts the stored messages that a filter matches, and changes nothing.',
    button: 'Count the matches',
    fields: [{...filterField(), required: true}],
    plan: value => {
      const text = linesOf(value('filter'));
      return {
        cli: {verb: 'browse', args: [queue.name], flags: {filter: text}, tenant: queue.tenant},
        warnings: filterWarnings(value('filter')),
        run: async () => {
          const request = {queue: queue.name, filter: {text}, count: true, fromPartition: 0, fromAddress: 0n};
          let [compared, matched] = [0n, 0n];
          do {
            const {count, nextPartition, nextAddress} = await api.admin.browse(request, of(queue));
            if (!count) throw new Error('The host cannot search: finish the upgrade of the fleet.');
            [compared, matched] = [compared + count.compared, matched + count.matched];
            [request.fromPartition, request.fromAddress] = [nextPartition, nextAddress];
          } while (request.fromAddress > 0);
          return new Keep(<p>The filter matches {num(matched)} of {plural(compared, 'stored message')}.</p>);
        },
      };
    },
  };
}
