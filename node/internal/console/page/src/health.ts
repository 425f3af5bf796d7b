import type {OverviewResponse} from '../gen/tierq/v1/monitor_pb';
import type {Host} from '../gen/tierq/v1/tierq_pb';
import {list} from './format';

/** Says whether some host hears a host. An older host tells no health. */
export const runs = (host?: Host): boolean => !!host && (host.alive || !!host.health && host.health !== 'gone');

/** Says what is wrong with a host that runs, as in "disk stalled"; empty if nothing is. */
export function sickness({health, healthCause}: Host): string {
  if (health === 'cut-off') return 'cut off';
  return health === 'slow' || health === 'stalled' ? `${healthCause} ${health}` : '';
}

const running = (fleet: OverviewResponse): Host[] => fleet.hosts.flatMap(({host}) => host && runs(host) ? host : []);

/** Each pair of running hosts of which one lists the other. */
function pairs(hosts: Host[], listed: (host: Host) => bigint[]): [bigint, bigint][] {
  return hosts.flatMap(a => hosts.filter(b => a.id < b.id && (listed(a).includes(b.id) || listed(b).includes(a.id)))
    .map((b): [bigint, bigint] => [a.id, b.id]));
}

/** The cut Raft links, unless a host is cut from all others: its ports are to blame then. */
export function cutLinks(fleet: OverviewResponse): [bigint, bigint][] {
  const hosts = running(fleet);
  const cut = pairs(hosts, h => h.raftCutFrom);
  const alone = (id: bigint) => hosts.length > 2 && cut.filter(pair => pair.includes(id)).length === hosts.length - 1;
  return cut.filter(pair => !pair.some(alone));
}

function aboutHost({id, health, healthCause}: Host): string[] {
  if (health !== 'slow' && health !== 'stalled') return [];
  return [`The ${healthCause} of host ${id} ${healthCause === 'links' ? 'are' : 'is'} ${health}. `];
}

/** Names the slow and the stalled hosts, and the bad links; empty if there are none. */
export function aboutHealth(fleet: OverviewResponse): string {
  const both = (pair: bigint[]) => list(pair.map(String));
  const near = running(fleet).filter(h => h.health && h.healthCause !== 'links');
  const sentences = [
    ...running(fleet).flatMap(aboutHost),
    ...cutLinks(fleet).map(pair => `Hosts ${both(pair)} do not reach each other. `),
    ...pairs(near, h => h.raftSlowWith).map(pair => `The link between hosts ${both(pair)} is slow. `),
  ];
  return sentences.length > 3 ? `${sentences.length} hosts and links are degraded. ` : sentences.join('');
}
