import {clone, create} from '@bufbuild/protobuf';

import type {OverviewResponse} from '../../gen/tierq/v1/monitor_pb';
import {
  type CreateQueueRequest, CreateQueueRequestSchema, type Queue, type QueueOptions, QueueOptionsSchema,
} from '../../gen/tierq/v1/tierq_pb';
import {api, defaultTenant, of, operationId, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {may} from '../fleet';
import {plural} from '../format';
import {queueHref} from '../route';
import type {Action} from '../ui/dialog';
import {apply, fieldsOf, optionsOf} from './options';

const {choice, duration, uint32, uint64} = optionsOf<QueueOptions>();
const rare = true;
const destroys = true;

const changeable = [
  choice('mode', 'mode', 'Mode', ['work', 'log'], {destroys, hint: 'A log keeps finished messages for replay'}),
  choice('durability', 'durability', 'Durability', ['available', 'strict'],
    {hint: 'Strict refuses publishes without a second copy'}),
  choice('overflow', 'overflow', 'When full', ['reject', 'drop-oldest'], {rare, destroys}),
  duration('ttlMs', 'ttl', 'Time to live (TTL)', {rare, destroys, hint: 'Such as 12h; empty: none'}),
  uint64('maxMessages', 'max-messages', 'Max messages', {rare, destroys, hint: 'In each partition; empty: no limit'}),
  uint64('maxBytes', 'max-bytes', 'Max bytes', {rare, destroys, hint: 'In each partition; empty: the default'}),
  uint32('maxBodyBytes', 'max-body-bytes', 'Max body size', {rare, hint: 'In bytes; empty: the default'}),
  duration('maxDelayMs', 'max-delay', 'Maximum delay', {rare, hint: 'Empty: the default'}),
  duration('dedupMs', 'dedup-window', 'Deduplication window', {rare, hint: 'Empty: the default'}),
  duration('retainMs', 'retain-age', 'Log retention time', {rare, destroys, hint: 'Empty: no limit'}),
  uint64('retainBytes', 'retain-bytes', 'Log retention bytes', {rare, destroys, hint: 'Empty: no limit'}),
  uint64('retainMessages', 'retain-messages', 'Log retention count', {rare, destroys, hint: 'Empty: no limit'}),
  duration('keepUnmatchedMs', 'keep-unmatched', 'Keep unmatched messages for', {rare, destroys, hint: 'Empty: a day'}),
  uint64('keepUnmatchedBytes', 'keep-unmatched-bytes', 'Max unmatched bytes', {rare, destroys, hint: 'Empty: 64 MiB'}),
];
const atCreation = [
  choice('ordering', 'ordering', 'Ordering', ['none', 'key'], {hint: 'Key: one message at a time for each key'}),
  ...changeable,
];
const layout = [
  optionsOf<CreateQueueRequest>().uint32('partitions', 'partitions', 'Partitions', {hint: '1 to 64; empty: 1'}),
];

function queueCli(verb: string, queue: QueueRef, flags?: Cli['flags']): Cli {
  return {verb: `queue ${verb}`, args: [queue.name], flags, tenant: queue.tenant};
}

export function createQueue(fleet: OverviewResponse): Action {
  const ownTenant = fleet.caller?.tenant ?? defaultTenant;
  return {
    title: 'Create a queue',
    button: 'Create the queue',
    fields: [
      {name: 'name', label: 'Name', required: true},
      ...may(fleet, 'operator') ? [{name: 'tenant', label: 'Tenant', value: ownTenant}] : [],
      ...fieldsOf(layout, create(CreateQueueRequestSchema)),
      ...fieldsOf(atCreation, create(QueueOptionsSchema)),
    ],
    plan: value => {
      const queue = {name: value('name').trim(), tenant: value('tenant').trim() || ownTenant};
      if (!/^[!-~]+$/.test(queue.tenant)) throw new Error('Tenant: use the name of a tenant');
      const options = create(QueueOptionsSchema);
      const request = create(CreateQueueRequestSchema, {name: queue.name, options});
      const flags = {...apply(layout, request, value).flags, ...apply(atCreation, options, value).flags};
      return {
        cli: queueCli('create', {...queue, name: queue.name || 'NAME'}, flags),
        run: async () => {
          const {created} = await api.queues.createQueue(request, of(queue));
          location.hash = queueHref(queue);
          return `The queue ${queue.name} ${created ? 'was created' : 'already exists'}.`;
        },
      };
    },
  };
}

export function configureQueue(queue: QueueRef, {options: before = create(QueueOptionsSchema)}: Queue): Action {
  return {
    title: `Configure ${queue.name}`,
    text: 'A lower limit, a shorter time or another mode can remove messages.',
    button: 'Save the options',
    fields: fieldsOf(changeable, before).map(field => ({...field, rare: false})),
    plan: value => {
      const options = clone(QueueOptionsSchema, before); // Its version refuses the change if another came first.
      const change = apply(changeable, options, value);
      return {
        cli: queueCli('configure', queue, change.flags),
        confirm: change.destroys ? queue.name : undefined,
        preview: change.destroys
          ? {queue, change: {case: 'configureQueue', value: options}, loses: 'The new options delete'} : undefined,
        run: async () => {
          await api.admin.configureQueue({queue: queue.name, options}, of(queue));
          return `The options of ${queue.name} were saved.`;
        },
      };
    },
  };
}

export function pauseQueue(queue: QueueRef, pause: boolean): Action {
  return {
    title: `${pause ? 'Pause' : 'Resume'} deliveries of ${queue.name}?`,
    text: pause ? 'No group gets a message until somebody resumes the queue. Publishes and acks continue.'
      : 'The groups get messages again. A group that was paused separately stays paused.',
    button: pause ? 'Pause deliveries' : 'Resume deliveries',
    plan: () => ({
      cli: queueCli(pause ? 'pause' : 'resume', queue),
      run: async () => {
        await (pause ? api.admin.pauseQueue : api.admin.resumeQueue)({queue: queue.name}, of(queue));
        return `The queue ${queue.name} ${pause ? 'is paused' : 'delivers again'}.`;
      },
    }),
  };
}

export function purgeQueue(queue: QueueRef): Action {
  const request = {queue: queue.name, all: true, operationId: operationId()}; // A second click removes nothing newer.
  return {
    title: `Purge ${queue.name}?`,
    text: 'All groups lose all messages, also leased, delayed and dead ones. This cannot be undone.',
    button: 'Purge all messages',
    plan: () => ({
      cli: queueCli('purge', queue, {all: true}),
      preview: {queue, change: {case: 'purgeAll', value: true}, loses: 'This deletes'},
      confirm: queue.name,
      run: async () => {
        const {purged, repeated} = await api.admin.purgeQueue(request, of(queue));
        return repeated ? 'The queue was purged.' : `${plural(purged, 'message was', 'messages were')} purged.`;
      },
    }),
  };
}

export function deleteQueue(queue: QueueRef): Action {
  return {
    title: `Delete ${queue.name}?`,
    text: 'The queue is removed with all its messages and groups. This cannot be undone.',
    button: 'Delete the queue',
    plan: () => ({
      cli: queueCli('delete', queue),
      preview: {queue, change: {case: 'deleteQueue', value: true}, loses: 'This deletes'},
      confirm: queue.name,
      run: async () => {
        await api.queues.deleteQueue({name: queue.name}, of(queue));
        location.hash = '#/queues';
        return `The queue ${queue.name} was deleted.`;
      },
    }),
  };
}
