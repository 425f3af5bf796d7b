import {createContext} from 'preact';
import {useContext} from 'preact/hooks';

import type {OverviewResponse} from '../gen/tierq/v1/monitor_pb';
import {defaultTenant, type QueueRef} from './api';
import {allows} from './grants';
import {runs} from './health';
import type {Route} from './route';

/** The newest overview. Every screen has one. */
export const FleetContext = createContext<OverviewResponse | undefined>(undefined);

export function useFleet(): OverviewResponse {
  const fleet = useContext(FleetContext);
  if (!fleet) throw new Error('BUG: a screen is drawn without an overview');
  return fleet;
}

export type Role = 'produce' | 'consume' | 'admin' | 'operator';

/** The page only hides what a token may not do. The host decides. Without `queue`, the role on any queue counts. */
export function may(fleet: OverviewResponse, role: Role, queue?: QueueRef): boolean {
  const {caller} = fleet;
  return caller?.roles.includes(role) === true && (!queue || allows(caller.grants, role, queue.name));
}

export function isSilent(fleet: OverviewResponse, id: bigint): boolean {
  return fleet.hosts.some(({host}) => host?.id === id && !runs(host));
}

/** The queue that an address names. */
export function queueAt(at: Route, fleet: OverviewResponse): QueueRef | undefined {
  const tenant = at.params.get('tenant') ?? (may(fleet, 'operator') ? defaultTenant : fleet.caller?.tenant ?? '');
  return at.queue ? {tenant, name: at.queue} : undefined;
}
