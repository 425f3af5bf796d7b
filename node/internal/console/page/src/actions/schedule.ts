import {create} from '@bufbuild/protobuf';

import {type Schedule, type ScheduleSpec, ScheduleSpecSchema} from '../../gen/tierq/v1/schedule_pb';
import {api, of, operationId, problemOf, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {decode, encode} from '../text';
import type {Action} from '../ui/dialog';
import {scheduleWarnings} from '../warnings';
import {apply, fieldsOf, type Option, optionsOf} from './options';
import {parseHeader} from './send';

const {choice, duration, text, uint32} = optionsOf<ScheduleSpec>();

const options: Option<ScheduleSpec>[] = [
  text('cron', 'cron', 'Cron expression', {hint: 'Such as 30 2 * * mon-fri, or @daily'}),
  text('zone', 'zone', 'Time zone', {hint: 'Such as Europe/Berlin. Empty: UTC'}),
  duration('everyMs', 'every', 'Every', {hint: 'Instead of cron, such as 10m'}),
  choice('missed', 'missed', 'Missed runs', ['latest', 'all', 'none'], {hint: 'Which to publish after an outage'}),
  {
    name: 'body', label: 'Body', rows: 3, maxLength: 8192,
    get: from => decode(from.body) ?? '',
    set: (into, body) => {
      into.body = encode(body);
    },
  },
  uint32('priority', 'priority', 'Priority', {hint: '0 to 9, and 9 goes first', rare: true}),
  duration('ttlMs', 'ttl', 'Time to live (TTL)', {rare: true}),
];

const headerLines = (spec: ScheduleSpec) => spec.headers.map(h => `${h.name}=${decode(h.value) ?? ''}`);

/** A form would change a body or a header that is not plain text. */
export function fitsAForm(spec?: ScheduleSpec): boolean {
  return spec !== undefined && [spec.body, ...spec.headers.map(h => h.value)].every(data => decode(data) !== undefined)
    && !decode(spec.body)?.includes('\r') && !/[\r\n]/.test(headerLines(spec).join(''))
    && spec.headers.every(h => !h.name.includes('='));
}

function scheduleCli(verb: string, queue: QueueRef, name: string, flags?: Cli['flags']): Cli {
  return {verb: `schedule ${verb}`, args: [queue.name, name], flags, tenant: queue.tenant};
}

/** A put would replace the schedule that has the name. The table may not show that schedule, so this asks the host. */
async function checkFree(queue: QueueRef, name: string): Promise<void> {
  try {
    await api.schedules.listSchedules({queue: queue.name, name}, of(queue));
  } catch (error) {
    if (problemOf(error).name === 'UNKNOWN_SCHEDULE') return;
    throw error;
  }
  throw new Error(`The schedule ${name} exists: choose another name, or use Change in its row.`);
}

/** Creates a schedule, or replaces the given one. */
export function putSchedule(queue: QueueRef, schedule?: Schedule): Action {
  const before = schedule?.spec ?? create(ScheduleSpecSchema);
  return {
    title: schedule ? `Change the schedule ${schedule.name}` : `Create a schedule of ${queue.name}`,
    text: 'Each scheduled run publishes one message. A new timing starts from now.',
    button: 'Save the schedule',
    fields: [
      ...schedule ? [] : [{name: 'name', label: 'Name', required: true}],
      ...fieldsOf(options, before).map(f => f.name === 'body' ? {...f, value: decode(before.body)} : f),
      {name: 'skip', label: 'If the last run is unfinished', choices: ['publish', 'skip'], rare: true,
        value: before.skipIfPending ? 'skip' : 'publish'},
      {name: 'headers', label: 'Headers', rows: 2, maxLength: 8192, hint: 'name=value on each line', rare: true,
        value: headerLines(before).join('\n')},
    ],
    plan: value => {
      const [name, skipIfPending] = [schedule?.name ?? value('name').trim(), value('skip') === 'skip'];
      const header = value('headers').split('\n').filter(Boolean);
      const spec = create(ScheduleSpecSchema, {skipIfPending, headers: header.map(parseHeader)});
      const {flags} = apply(options, spec, value);
      return {
        cli: scheduleCli('put', queue, name || 'NAME', {...flags, header, 'skip-if-pending': skipIfPending}),
        warnings: scheduleWarnings(spec),
        preview: !schedule && name ? {queue, change: {case: 'putSchedule', value: name}} : undefined,
        run: async () => {
          if (!schedule && name) await checkFree(queue, name);
          const {created} = await api.schedules.putSchedule({queue: queue.name, name, spec}, of(queue));
          return `The schedule ${name} was ${created ? 'created' : 'replaced'}.`;
        },
      };
    },
  };
}

export function pauseSchedule(queue: QueueRef, name: string, pause: boolean): Action {
  return {
    title: `${pause ? 'Pause' : 'Resume'} the schedule ${name}?`,
    text: pause ? 'Scheduled runs are skipped until you resume it.' : 'Scheduled runs start again from now.',
    button: pause ? 'Pause the schedule' : 'Resume the schedule',
    plan: () => ({
      cli: scheduleCli(pause ? 'pause' : 'resume', queue, name),
      run: async () => {
        await api.schedules[pause ? 'pauseSchedule' : 'resumeSchedule']({queue: queue.name, name}, of(queue));
        return `The schedule ${name} was ${pause ? 'paused' : 'resumed'}.`;
      },
    }),
  };
}

export function runSchedule(queue: QueueRef, name: string): Action {
  const request = {queue: queue.name, name, operationId: operationId()};
  return {
    title: `Run the schedule ${name} now?`,
    text: 'This publishes the message once. The scheduled runs stay as they are.',
    button: 'Run the schedule',
    plan: () => ({
      cli: scheduleCli('run', queue, name),
      run: async () => {
        const {address, partition} = await api.schedules.runSchedule(request, of(queue));
        return `The message has address ${address} in partition ${partition}.`;
      },
    }),
  };
}

export function deleteSchedule(queue: QueueRef, name: string): Action {
  return {
    title: `Delete the schedule ${name} of ${queue.name}?`,
    text: 'No more runs follow. Messages that were already published stay.',
    button: 'Delete the schedule',
    plan: () => ({
      cli: scheduleCli('delete', queue, name),
      confirm: queue.name,
      run: async () => {
        await api.schedules.deleteSchedule({queue: queue.name, name}, of(queue));
        return `The schedule ${name} was deleted.`;
      },
    }),
  };
}
