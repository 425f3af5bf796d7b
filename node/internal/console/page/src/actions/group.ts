import {clone, create} from '@bufbuild/protobuf';

import {type Group, type GroupConfig, GroupConfigSchema, type Start, StartSchema} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {zoneName} from '../format';
import {parseCount, parseTime} from '../parse';
import {zone} from '../settings';
import type {Action} from '../ui/dialog';
import {filterWarnings} from '../warnings';
import {applyFilter, filterField} from './filter';
import {checkKept, limitOptions, limitsKeys} from './limits';
import {apply, fieldsOf, optionsOf} from './options';

const {duration, text, uint32} = optionsOf<GroupConfig>();

const policy = [
  duration('leaseMs', 'lease', 'Lease', {hint: 'Time to ack a message (visibility timeout)'}),
  uint32('maxAttempts', 'max-attempts', 'Max attempts', {hint: 'Then the message becomes a dead letter'}),
  duration('backoffBaseMs', 'backoff', 'Initial backoff', {hint: 'The wait after the first failure'}),
  duration('backoffCapMs', 'backoff-cap', 'Maximum backoff'),
  uint32('maxInFlight', 'max-in-flight', 'Max in flight', {hint: 'In each partition'}),
  text('deadLetterQueue', 'dead-letter-queue', 'Dead-letter queue', {hint: 'Empty: dead letters stay in the group'}),
  ...limitOptions,
];

function groupCli(verb: string, queue: QueueRef, group: string, flags?: Cli['flags']): Cli {
  return {verb: `group ${verb}`, args: [queue.name, group], flags, tenant: queue.tenant};
}

export function createGroup(queue: QueueRef): Action {
  return {
    title: `Create a group of ${queue.name}`,
    text: 'Each group gets every message that its filter matches. An empty field means the default.',
    button: 'Create the group',
    fields: [
      {name: 'name', label: 'Name', required: true},
      {name: 'start', label: 'Start', choices: ['earliest', 'latest']},
      ...fieldsOf(policy, create(GroupConfigSchema)),
      filterField(),
    ],
    plan: value => {
      const [name, at, config] = [value('name').trim(), value('start'), create(GroupConfigSchema)];
      const flags = {...apply(policy, config, value).flags, filter: applyFilter(config, value('filter'))};
      const [skips, perKeyLimits] = [at !== 'earliest', limitsKeys(config)];
      return {
        cli: groupCli('create', queue, name || 'NAME', {start: skips && at, ...flags}),
        preview: skips || perKeyLimits ? {
          queue, change: {case: 'createGroup', value: {start: {at}, perKeyLimits}},
          loses: skips ? 'With this start, the queue loses' : undefined,
        } : undefined,
        warnings: filterWarnings(value('filter')),
        run: async () => {
          const made = await api.groups.createGroup({queue: queue.name, name, config, start: {at}}, of(queue));
          checkKept(config, made.group?.config);
          return `The group ${name} of ${queue.name} is ready.`;
        },
      };
    },
  };
}

export function configureGroup(queue: QueueRef, group: Group): Action {
  const {name, config: before = create(GroupConfigSchema), configVersion: expectedVersion} = group;
  const overrides = [
    {set: before.unlimitedAttempts, hides: ['max-attempts'], text: 'The group has no limit of attempts. '},
    {set: before.delaysMs.length > 0, hides: ['backoff', 'backoff-cap'], text: 'The group has a list of backoffs. '},
  ].filter(o => o.set);
  const options = policy.filter(o => !overrides.some(({hides}) => hides.includes(o.name)));
  return {
    title: `Configure the group ${name}`,
    text: `${overrides.map(o => o.text).join('')}An empty field means the default. ` +
      'A changed filter applies to later messages.',
    button: 'Save the options',
    fields: [...fieldsOf(options, before), filterField(before.filter)],
    plan: value => {
      const config = clone(GroupConfigSchema, before);
      const flags = {...apply(options, config, value).flags, filter: applyFilter(config, value('filter'))};
      return {
        cli: groupCli('configure', queue, name, flags),
        preview: limitsKeys(config) && !limitsKeys(before)
          ? {queue, change: {case: 'configureGroup', value: {name, perKeyLimits: true}}} : undefined,
        warnings: filterWarnings(value('filter')),
        run: async () => {
          const saved = await api.admin.configureGroup({queue: queue.name, name, config, expectedVersion}, of(queue));
          checkKept(config, saved.group?.config);
          return `The options of the group ${name} were saved.`;
        },
      };
    },
  };
}

export function pauseGroup(queue: QueueRef, name: string, pause: boolean): Action {
  return {
    title: `${pause ? 'Pause' : 'Resume'} the group ${name}?`,
    text: pause ? 'The group gets no message until somebody resumes it. Acks still work.' : undefined,
    button: pause ? 'Pause the group' : 'Resume the group',
    plan: () => ({
      cli: groupCli(pause ? 'pause' : 'resume', queue, name),
      run: async () => {
        await (pause ? api.admin.pauseGroup : api.admin.resumeGroup)({queue: queue.name, name}, of(queue));
        return `The group ${name} was ${pause ? 'paused' : 'resumed'}.`;
      },
    }),
  };
}

const fromLabel = 'Address or time';

/** Returns a start, and the value of the flag --start. */
function startOf(at: string, from: string): [Start, string] {
  if (at === 'address') {
    const address = parseCount(fromLabel, from);
    if (address === 0n) throw new Error(`${fromLabel}: use the address of a message, from 1`);
    return [create(StartSchema, {at, address}), `address:${address}`];
  }
  if (at === 'time') {
    const ms = parseTime(fromLabel, from, Boolean(zone.value));
    return [create(StartSchema, {at, unixMs: BigInt(ms)}), `time:${new Date(ms).toISOString().replace('.000', '')}`];
  }
  if (from.trim()) throw new Error(`${fromLabel}: leave this empty, or choose the start address or time`);
  return [create(StartSchema, {at}), at];
}

function partitionOf(text: string, partitions: number, needed: boolean): number | undefined {
  const typed = text.trim();
  if (!typed && !needed) return undefined;
  if (/^\d+$/.test(typed) && Number(typed) < partitions) return Number(typed);
  const why = needed ? 'because each partition has its own addresses' : 'or leave this empty for all';
  throw new Error(`Partition: use a number from 0 to ${partitions - 1}, ${why}`);
}

export function resetGroup(queue: QueueRef, name: string, partitions: number): Action {
  return {
    title: `Reset the group ${name} of ${queue.name}?`,
    text: 'The group forgets its acks, attempts, leases and dead letters. ' +
      'All stored messages from the new start onward are redelivered.',
    button: 'Reset the group',
    fields: [
      {name: 'start', label: 'Start', choices: ['earliest', 'latest', 'address', 'time']},
      {name: 'from', label: fromLabel, hint: `Such as 1042, or 2030-01-02 15:04 in ${zoneName()}`},
      ...partitions > 1 ? [{name: 'partition', label: 'Partition', hint: 'Empty: all'}] : [],
    ],
    plan: value => {
      const [start, flag] = startOf(value('start'), value('from'));
      const partition = partitionOf(value('partition'), partitions, partitions > 1 && start.at === 'address');
      return {
        cli: groupCli('reset', queue, name, {start: flag, partition}),
        preview: {queue, partition, change: {case: 'resetGroup', value: {name, start}}, loses: 'The group skips'},
        confirm: queue.name,
        run: async () => {
          await api.groups.resetGroup({queue: queue.name, name, start, partition}, of(queue));
          const where = partition === undefined ? '' : ` in partition ${partition}`;
          return `The group ${name} was reset to ${flag}${where}.`;
        },
      };
    },
  };
}

export function deleteGroup(queue: QueueRef, name: string): Action {
  return {
    title: `Delete the group ${name} of ${queue.name}?`,
    text: 'The group is removed with its position, its leases and its dead letters. ' +
      'A work queue then drops the messages that all other groups have finished.',
    button: 'Delete the group',
    plan: () => ({
      cli: groupCli('delete', queue, name),
      preview: {queue, change: {case: 'deleteGroup', value: {name}}, loses: 'The group has'},
      confirm: queue.name,
      run: async () => {
        await api.groups.deleteGroup({queue: queue.name, name}, of(queue));
        return `The group ${name} was deleted.`;
      },
    }),
  };
}
