import {kept} from './store';

/** The token lasts as long as the tab. No cookie is used, so no other site can make a call with the token. */
export const token = kept('sessionStorage', 'tierq.token');

/** 'local', or empty for UTC. */
export const zone = kept('localStorage', 'tierq.zone');

export function toggleZone(): void {
  zone.set(zone.value ? '' : 'local');
}
