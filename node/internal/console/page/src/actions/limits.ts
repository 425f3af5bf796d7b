// The limits of a group, as options of its policy.
import {create} from '@bufbuild/protobuf';

import {type GroupConfig, type Limits, LimitsSchema, RateSchema} from '../../gen/tierq/v1/tierq_pb';
import {parseCount, parseRate, rateText} from '../parse';
import type {Option} from './options';

/** A host keeps the limits of a policy that has no `limits`, so a form always sends them. */
const limitsOf = (config: GroupConfig): Limits => config.limits ??= create(LimitsSchema);

function rate(key: 'rate' | 'ratePerKey', name: string, label: string, hint: string): Option<GroupConfig> {
  return {
    name, label, hint,
    get: from => rateText(from.limits?.[key]),
    set: (into, text) => {
      const parsed = parseRate(label, text);
      limitsOf(into)[key] = parsed && create(RateSchema, parsed);
    },
  };
}

export const limitOptions: Option<GroupConfig>[] = [
  rate('rate', 'rate', 'Rate limit', 'Such as 100/1s, or 10/1m:5 with a burst of 5'),
  rate('ratePerKey', 'rate-per-key', 'Rate limit per key', 'Empty: no limit'),
  {
    name: 'max-in-flight-per-key', label: 'Max in flight per key', hint: 'Empty: no limit',
    get: from => String(from.limits?.maxInFlightPerKey ?? 0),
    set: (into, text) => {
      limitsOf(into).maxInFlightPerKey = Number(parseCount('Max in flight per key', text, 32));
    },
  },
];

export const limitsKeys = ({limits}: GroupConfig): boolean => Boolean(limits?.ratePerKey ?? limits?.maxInFlightPerKey);

/** Names a group's limits; the empty text if it has none. */
export function limitsText(limits?: Limits): string {
  return [
    limits?.rate && rateText(limits.rate),
    limits?.ratePerKey && `${rateText(limits.ratePerKey)} per key`,
    limits?.maxInFlightPerKey && `${limits.maxInFlightPerKey} in flight per key`,
  ].filter(Boolean).join(', ');
}

/** Throws if the group that a host has answered lacks the limits or the filter that were asked for. */
export function checkKept(asked: GroupConfig, answered?: GroupConfig): void {
  if (asked.filter?.text.some(line => line !== 'none') && !answered?.filter) {
    throw new Error('The group was saved without its filter: finish the upgrade of the fleet, then set it again.');
  }
  if (limitsText(asked.limits) && !answered?.limits) {
    throw new Error('The group was saved without its limits: finish the upgrade of the fleet, then set them again.');
  }
}
