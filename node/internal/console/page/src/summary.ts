import {type ListQueueStatsResponse, type NextLoss, type OverviewResponse, QueueView} from '../gen/tierq/v1/monitor_pb';
import type {Host} from '../gen/tierq/v1/tierq_pb';
import {list, num, plural, sentence} from './format';
import {aboutHealth, cutLinks, runs} from './health';

export const harms = (loss: NextLoss): boolean => loss.stopped + loss.readOnly > 0;

/** The ports of a host at which nothing arrives from some hosts that are alive. */
export const cutPorts = (host: Host): {port: string; from: bigint[]}[] =>
  [{port: 'raft', from: host.raftCutFrom}, {port: 'peer', from: host.peerCutFrom}].filter(p => p.from.length > 0);

/** Names the hosts that are alive and have such a port, unless a cut link explains it; empty if there are none. */
export function aboutPorts(fleet: OverviewResponse): string {
  const links = cutLinks(fleet);
  const unexplained = (host: Host) => cutPorts(host).some(({from}) =>
    from.some(id => !links.some(pair => pair.includes(id) && pair.includes(host.id))));
  const cut = fleet.hosts.flatMap(({host}) => host && runs(host) && unexplained(host) ? String(host.id) : []);
  if (cut.length > 3) return `Ports of ${cut.length} hosts are unreachable. `;
  if (cut.length > 1) return `Ports of hosts ${list(cut)} are unreachable. `;
  return cut.length > 0 ? `A port of host ${list(cut)} is unreachable. ` : '';
}

function aboutHosts(fleet: OverviewResponse): string {
  const silent = fleet.hosts.flatMap(({host}) => host && !runs(host) ? String(host.id) : []);
  if (silent.length > 3) return `${silent.length} hosts are silent. `;
  if (silent.length > 1) return `Hosts ${list(silent)} are silent. `;
  return silent.length > 0 ? `Host ${list(silent)} is silent. ` : '';
}

/**
 * Lists what keeps jobs from being done in queues that are available. `failing` is the list of the view FAILING. The
 * overview's own cards count too, because the two answers come at different times.
 */
function jobTroubles({cards, findings}: OverviewResponse, failing?: ListQueueStatsResponse): string[] {
  const carded = cards.flatMap(card => card.queue ?? []);
  const own = carded.filter(q => q.deadLetterSources.length === 0);
  const dead = Math.max(Number(failing?.dead ?? 0), own.reduce((sum, q) => sum + Number(q.load?.dead ?? 0), 0));
  const moved = own.length < carded.length || failing?.queues.some(q => q.deadLetterQueues.length > 0);
  const idle = Math.max(failing?.viewCounts[QueueView.NO_CONSUMER] ?? 0,
    own.filter(q => q.concerns.includes('no-consumer')).length);
  const found = (check: string) => findings.some(f => f.check === check);
  return [
    dead > 0 && plural(dead, 'message is a dead letter', 'messages are dead letters'),
    moved && `${dead > 0 ? 'more' : 'dead letters'} wait in a dead-letter queue`,
    idle > 0 ? `${plural(idle, 'queue has', 'queues have')} a backlog without a consumer`
      : found('unused-group') && 'a backlog has no consumer',
    found('unhandled') && 'some jobs have no handler',
    found('suspects') && 'workers keep crashing',
  ].filter(text => typeof text === 'string');
}

/** With troubles, the text never says that the queues work, and tells only what else is wrong. */
function aboutQueues({queues: q, hosts, findings, nextLoss}: OverviewResponse, troubles: string[]): string {
  if (!q?.total) return 'There is no queue yet.';
  const all = q.total === 1 ? 'The only queue' : q.total === 2 ? 'Both queues' : `All ${num(q.total)} queues`;
  const some = (n: number, one: string, many: string) =>
    `${n === q.total ? all : `${num(n)} of ${num(q.total)} queues`} ${n === 1 ? one : many}`;
  if (q.stopped > 0) return `${some(q.stopped, 'is', 'are')} unavailable.`;
  if (q.unknown > 0) return `${some(q.unknown, 'is', 'are')} in a state that no host reports.`;
  if (q.readOnly > 0) return `${some(q.readOnly, 'refuses', 'refuse')} publishes.`;
  const work = some(q.total, 'works', 'work');
  const trouble = troubles.length > 0 ? sentence(list(troubles)) : '';
  if (hosts.length === 1) return trouble || `${work}, on a single server with one disk.`;
  // A strict queue with two full replicas is read-only without one of them. Its owner has chosen that.
  const chosen = hosts.every(({host}) => runs(host) && host?.health !== 'stalled')
    && nextLoss.every(loss => loss.stopped === 0);
  if (q.atRisk > 0 && !chosen) {
    const which = q.atRisk === q.total ? '' : `${num(q.atRisk)} of them `;
    const ids = nextLoss.filter(harms).map(loss => String(loss.host));
    const host = ids.length > 3 ? `one of ${ids.length} hosts` : `host ${list(ids, 'disjunction')}`;
    return trouble ? `${trouble} ${some(q.atRisk, 'would', 'would')} fail if ${host} stopped.`
      : `${work}, but ${which}would not if ${host} stopped.`;
  }
  if (findings.some(f => f.result === 'fail')) {
    return trouble ? `${trouble} A check fails.` : `${work}, but a check fails.`;
  }
  if (trouble) return trouble;
  if (q.atRisk > 0) return `${work}, and deliveries continue if any one host stops.`;
  return `${work}, and any one host can stop without harm.`;
}

/** Says whether all is well, and what the next failure would cost. */
export const summary = (fleet: OverviewResponse, failing?: ListQueueStatsResponse): string =>
  aboutHosts(fleet) + aboutHealth(fleet) + aboutPorts(fleet) + aboutQueues(fleet, jobTroubles(fleet, failing));
