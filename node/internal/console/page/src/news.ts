// Chooses the events that the overview shows.
import type {FleetEvent} from '../gen/tierq/v1/fleet_pb';

export interface HostEvent {
  host: bigint;
  event: FleetEvent;
  /** How many older events of the same sort this one stands for. */
  similar?: number;
}

/** A healthy fleet has these all the time, or they are steps of something that has an event of its own. */
const routine = new Set([
  'admin-call', 'leader', 'leader-moved', 'format-raised', 'home-returned', 'replica-started', 'replica-stopped',
  'replica-data-removed', 'replica-added', 'replica-promoted', 'replica-removed', 'snapshot-received',
  'catch-up-switched', 'catch-up-dropped', 'fleet-formed',
]);

export function matters({event, details: {from, to}}: FleetEvent): boolean {
  if (event === 'quorum') return to === 'healthy' ? from !== 'electing' : to !== 'electing';
  return !routine.has(event);
}

/** Keeps the newest event of each sort, because one lost host causes the same event in each partition. */
export function folded(newestFirst: HostEvent[]): HostEvent[] {
  const sorts = new Map<string, Required<HostEvent>>();
  for (const e of newestFirst) {
    const {event, text, shard, details: {to, of}} = e.event;
    const key = JSON.stringify([event, text, to, of, shard === 0n && String(e.host)]);
    const newer = sorts.get(key);
    if (newer) newer.similar++;
    else sorts.set(key, {...e, similar: 0});
  }
  return [...sorts.values()];
}
