import {api, of, type QueueRef} from '../api';
import {durationText, parseDuration} from '../parse';
import {encode} from '../text';
import type {Action} from '../ui/dialog';

function parseHeader(line: string) {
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
      {name: 'headers', label: 'Headers', rows: 2, maxLength: 16_384, hint: 'Optional; name=value on each line'},
    ],
    plan: value => {
      const [body, key, lines] = [value('body'), value('key'), value('headers').split('\n').filter(Boolean)];
      const delayMs = parseDuration('Delay', value('delay'));
      const message = {body: encode(body), key: encode(key), headers: lines.map(parseHeader), delayMs};
      return {
        cli: {
          verb: 'send', args: [queue.name, body], tenant: queue.tenant,
          flags: {key: key !== '' && key, delay: delayMs > 0 && durationText(delayMs), header: lines},
        },
        run: async () => {
          const {results: [stored], dataCopies} =
            await api.queues.publish({queue: queue.name, messages: [message]}, of(queue));
          if (stored?.code !== 0) throw new Error(stored?.text);
          return `The message has address ${stored.address} in partition ${stored.partition}` +
            (dataCopies === 1 ? ', on one disk only.' : '.');
        },
      };
    },
  };
}
