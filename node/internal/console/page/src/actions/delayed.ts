import type {DelayedMessage} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {age} from '../format';
import {durationText, parseDuration} from '../parse';
import type {Action} from '../ui/dialog';

type Delayed = Pick<DelayedMessage, 'partition' | 'address' | 'visibleUnixMs'>;

/** The due time makes the fleet refuse the change if somebody has rescheduled the message meanwhile. */
function target(queue: QueueRef, m: Delayed) {
  return {queue: queue.name, partition: m.partition, address: m.address, expectedVisibleUnixMs: m.visibleUnixMs};
}

function delayedCli(verb: string, queue: QueueRef, m: Delayed, partitions: number, delay?: string): Cli {
  return {
    verb: `delayed ${verb}`, args: [queue.name, m.address], tenant: queue.tenant,
    flags: {partition: partitions > 1 && m.partition, delay},
  };
}

export function cancelDelayed(queue: QueueRef, m: Delayed, partitions: number): Action {
  return {
    title: `Cancel message ${m.address} of ${queue.name}?`,
    text: 'The message is removed, and no group gets it.',
    button: 'Remove the message',
    plan: () => ({
      cli: delayedCli('cancel', queue, m, partitions),
      confirm: queue.name,
      run: async () => {
        await api.admin.cancelDelayed(target(queue, m), of(queue));
        return `Message ${m.address} was cancelled.`;
      },
    }),
  };
}

export function rescheduleDelayed(queue: QueueRef, m: Delayed, partitions: number): Action {
  return {
    title: `Reschedule message ${m.address} of ${queue.name}`,
    button: 'Reschedule',
    fields: [{name: 'delay', label: 'Due in', value: '1m', hint: 'From now, such as 1ms, 30s or 2h', required: true}],
    plan: value => {
      const delayMs = parseDuration('Due in', value('delay'));
      if (delayMs === 0n) throw new Error('Due in: use at least 1ms');
      return {
        cli: delayedCli('reschedule', queue, m, partitions, durationText(delayMs)),
        run: async () => {
          await api.admin.rescheduleDelayed({...target(queue, m), delayMs}, of(queue));
          return `Message ${m.address} was rescheduled to ${age(delayMs)} from now.`;
        },
      };
    },
  };
}
