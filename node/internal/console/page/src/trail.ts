// Reads the trail of admin acts from its newest end, in windows of addresses, as cmd/tierq/internal/auditread does.
import type {CallOptions} from '@connectrpc/connect';

import type {Trail} from '../gen/tierq/v1/monitor_pb';
import {type Act, actOf} from './act';
import {api, of} from './api';

/** An empty field sets no condition. */
export interface TrailQuery {
  tenant: string;
  queue: string;
  call: string;
  caller: string;
  sinceUnixMs: bigint;
}

const [firstWindow, maxWindow] = [256n, 16_384n];

/** No header names the caller, so the host only looks for a piece of the name that JSON does not escape. */
function atHost({tenant, queue, call, caller}: TrailQuery) {
  const name = call.charAt(0).toUpperCase() + call.slice(1);
  const terms = [
    {header: 'kind', values: ['intent', 'outcome', 'refusal']},
    ...Object.entries({tenant, queue}).flatMap(([header, value]) => value ? {header, values: [value]} : []),
    ...call ? [{header: 'call', prefixes: [call, name, `sqs:${name}`]}] : [],
  ];
  const [piece = ''] = caller.match(/[\w\p{L} :@.|-]{1,60}/gu)?.sort((a, b) => b.length - a.length) ?? [];
  return {filter: {clauses: [{terms}]}, text: piece === caller && /\D/.test(caller) ? `"${piece}"` : piece};
}

/** Returns up to `limit` acts, the newest first. */
export async function newestActs(trail: Trail, q: TrailQuery, limit: number, o: CallOptions): Promise<Act[]> {
  const find = (request: Omit<Parameters<typeof api.messages.findMessages>[0], '$typeName'>) =>
    api.messages.findMessages({...request, queue: trail.queue, partition: 0}, of(trail, o));
  const firstFrom = async (fromAddress: bigint) =>
    (await find({fromAddress, limit: 1, maxBodyBytes: 0, query: {sinceUnixMs: q.sinceUnixMs}})).messages[0]?.message;
  const read = async (fromAddress: bigint, end: bigint) => {
    // A search has no last address, but times rise with addresses.
    const edge = await firstFrom(end);
    const query = {...atHost(q), untilUnixMs: edge && edge.publishedUnixMs + 1n};
    const found: Act[] = [];
    while (fromAddress > 0 && fromAddress < end) {
      const page = await find({fromAddress, limit: 1000, query});
      found.push(...page.messages.flatMap(({message: m}) => m && m.address < end ? actOf(m.body) ?? [] : []));
      fromAddress = page.nextAddress;
    }
    return found.filter(act => ['', act.caller, act.tokenId].includes(q.caller));
  };

  const {queue} = await api.queues.describeQueue({name: trail.queue, partition: 0}, of(trail, o));
  let end = (queue?.lastAddress ?? 0n) + 1n;
  const first = (await firstFrom(0n))?.address ?? end;
  const acts = new Map<string, Act>();
  for (let size = firstWindow; end > first && acts.size < limit; size = size < maxWindow ? 2n * size : size) {
    const from = end - size > first ? end - size : first;
    for (const act of (await read(from, end)).reverse()) {
      if (act.kind !== 'intent' || !acts.has(act.id)) acts.set(act.id, act);
    }
    end = from;
  }
  return [...acts.values()].slice(0, limit);
}
