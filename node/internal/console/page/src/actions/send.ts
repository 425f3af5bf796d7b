import {api, of, type QueueRef} from '../api';
import {durationText, parseDuration} from '../parse';
import {encode} from '../text';
import type {Action} from '../ui/dialog';

export function parseHeader(line: string) {
  const at = line.indexOf('=');
  if (at < 1) throw new Error('Headers: write each header as name=value, on a line of its own');
  return {name: line.slice(0, at), value: encode(line.slice(at + 1))};
}

export function send(queue: QueueRef): Action {
  return {
    title: `Send a message to ${queue.name}`,
    button: 'Send',
    fields: [
      {name: 'body', label: 'Body', rows: 5, maxLength: 65_536},
      {name: 'key', label: 'Key', hint: 'Optional'},
      {name: 'delay', label: 'Delay', hint: 'Optional, such as 30s or 2h'},
      {name: 'priority', label: 'Priority', hint: 'Optional; 0 to 9, and 9 goes first'},
      {name: 'headers', label: 'Headers', rows: 2, maxLength: 16_384, hint: 'Optional; name=value on each line'},
    ],
    plan: value => {
      const [body, key, lines] = [value('body'), value('key'), value('headers').split('\n').filter(Boolean)];
      const delayMs = parseDuration('Delay', value('delay'));
      if (!/^\d?$/.test(value('priority').trim())) throw new Error('Priority: use a number from 0 to 9');
      const priority = Number(value('priority'));
      const message = {body: encode(body), key: encode(key), headers: lines.map(parseHeader), delayMs, priority};
      return {
        cli: {
          verb: 'send', args: [queue.name, body], tenant: queue.tenant,
          flags: {
            key: key !== '' && key, delay: delayMs > 0 && durationText(delayMs), priority: priority > 0 && priority,
            header: lines,
          },
        },
        run: async () => {
          const {results: [stored], dataCopies} =
            await api.queues.publish({queue: queue.name, messages: [message]}, of(queue));
          if (stored?.code !== 0) throw new Error(stored?.text);
          if (stored.priority !== priority) {
            throw new Error('The message was stored without its priority: finish the upgrade of the fleet.');
          }
          return `The message has address ${stored.address} in partition ${stored.partition}` +
            (dataCopies === 1 ? ', on one disk only.' : '.');
        },
      };
    },
  };
}
