import {create} from '@bufbuild/protobuf';
import {base64Encode} from '@bufbuild/protobuf/wire';

import type {Hold} from '../../gen/tierq/v1/hold_pb';
import {Act, MessageQuerySchema, MessageState} from '../../gen/tierq/v1/message_pb';
import {api, of, type QueueRef} from '../api';
import type {Cli} from '../cli';
import {plural} from '../format';
import {decode} from '../text';
import type {Action} from '../ui/dialog';
import {Bytes} from '../ui/message';
import {actOn, OnHold} from './message';

function flagsOf(hold?: Hold): Cli['flags'] {
  if (!hold) return {all: true};
  const key = decode(hold.key);
  if (key === undefined || key.includes('\0')) return {'key-base64': base64Encode(hold.key)};
  return key === '' ? {'whole-group': true} : {key};
}

const [retryNow, leave] = ['retry them now', 'keep their delays'];

/** Lifts one hold, or without `hold` all holds of the group. */
export function liftHolds(queue: QueueRef, group: string, hold?: Hold): Action {
  const key = hold?.key.length ? hold.key : undefined;
  const request = {queue: queue.name, group, key, wholeGroup: hold && !key, all: !hold};
  const query = create(MessageQuerySchema, {key, states: [MessageState.RETRYING]});
  return {
    title: key ? <>Lift the hold on the key <Bytes data={key}/>?</>
      : `Lift ${hold ? 'the hold on' : 'all holds of'} the group ${group}?`,
    text: 'Deliveries start again. A released message has its own delay, and with key order it blocks its key ' +
      'until it is retried.',
    button: hold ? 'Lift the hold' : 'Lift the holds',
    fields: [{
      name: 'retry', label: `Retrying messages of the ${key ? 'key' : 'group'}`,
      choices: key ? [retryNow, leave] : [leave, retryNow],
    }],
    plan: value => {
      const retry = value('retry') === retryNow;
      return {
        cli: {verb: 'group lift', args: [queue.name, group], flags: {...flagsOf(hold), retry}, tenant: queue.tenant},
        run: async () => {
          const {keys, wholeGroup} = await api.holds.liftHolds(request, of(queue));
          const sums = await actOn({queue, group, query, flags: {}}, {act: Act.RETRY, dryRun: !retry});
          const messages = retry ? `${plural(sums.changed, 'message was', 'messages were')} retried.`
            : `${plural(sums.changed, 'message')} can still be retried in the Retrying tab.`;
          return <>
            {plural(keys + BigInt(wholeGroup), 'hold was', 'holds were')} lifted. {sums.changed > 0 && messages}
            <OnHold sums={sums}/>
          </>;
        },
      };
    },
  };
}
