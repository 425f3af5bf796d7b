// The lists of a queue's messages: one for each state in a group.
import type {GetQueueStatsResponse} from '../gen/tierq/v1/monitor_pb';
import type {Group} from '../gen/tierq/v1/tierq_pb';

/** By the parameter `state`. */
export const listTitles = new Map([
  ['', 'All'], ['backlog', 'Backlog'], ['ready', 'Ready'], ['in-flight', 'In flight'], ['retrying', 'Retrying'],
  ['delayed', 'Delayed'], ['blocked', 'Blocked'], ['dead', 'Dead'], ['finished', 'Finished'],
]);

/** The group in each of its partitions. */
export const partsOf = (g: Group): Group[] => g.partitions.length > 0 ? g.partitions : [g];

/** How many dead letters a group has ever moved to the dead-letter queue that it names. */
export const movedBy = (g: Group): bigint => g.config?.deadLetterQueue ? g.exported : 0n;

/** Says whether all partitions and all homes of a group have reported. */
export const atHome = (g: Group, report: GetQueueStatsResponse): boolean =>
  report.stats?.load !== undefined && partsOf(g).every(part => !report.unreportedHosts.includes(part.homeHost));

/** The length of a list; undefined if it is not known. A sum that lacks a partition or a home is not known. */
export function lengthOf(list: string, g: Group, report: GetQueueStatsResponse): bigint | undefined {
  if (!report.stats?.load) return undefined;
  switch (list) {
    case 'backlog': return g.unfinished;
    case 'dead': return g.dead;
    case 'retrying': case 'delayed': return g.account?.[list];
    case 'in-flight': return atHome(g, report) ? g.inFlight : undefined;
    case 'ready': case 'blocked': return atHome(g, report) ? g.account?.[list] : undefined;
    default: return undefined;
  }
}

export const isEstimate = (list: string, g: Group): boolean =>
  (list === 'ready' || list === 'blocked') && g.account?.estimated === true;

/** The group with the longest such list. Among equals it is the one with the most failures, and then messages. */
export function likeliestGroup(list: string, report: GetQueueStatsResponse): Group | undefined {
  const rank = (g: Group) => [
    list === 'failed' ? g.retrying : lengthOf(list, g, report) ?? 0n, list === 'dead' ? movedBy(g) : 0n,
    g.retrying + g.dead, g.unfinished,
  ];
  return report.groups.map(group => ({group, rank: rank(group)})).toSorted((a, b) =>
    a.rank.map((n, i) => Number((b.rank[i] ?? 0n) - n)).find(Boolean) ?? 0)[0]?.group;
}

/**
 * The list that an address means. The fleet's count of retries includes the messages whose backoff has ended, so its
 * link says `failed`. Those messages are the oldest of the backlog.
 */
export function listOf(state: string, group?: Group): string {
  if (state === 'failed') return group?.retrying && !group.account?.retrying ? 'backlog' : 'retrying';
  return listTitles.has(state) ? state : '';
}
