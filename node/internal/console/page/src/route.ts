import {defaultTenant, type QueueRef} from './api';
import {Store} from './store';

/** The address after #. Filters, order and page are in the address, so that a link shows the same. */
export interface Route {
  screen: string;
  queue: string;
  params: URLSearchParams;
}

function parse(hash: string): Route {
  const [, screen = '', queue = '', query = ''] = /^#?\/?([^/?]*)\/?([^?]*)\??(.*)$/.exec(hash) ?? [];
  const params = new URLSearchParams(query);
  try {
    return {screen, queue: decodeURIComponent(queue), params};
  } catch {
    return {screen, queue, params};
  }
}

export const route = new Store(parse(location.hash));
addEventListener('hashchange', () => route.set(parse(location.hash)));

type Params = Record<string, string>;

export function href(path: string, params: Params = {}): string {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value)).toString();
  return `#/${path}${query && `?${query}`}`;
}

export function queueHref(queue: QueueRef, screen = 'queues', params: Params = {}): string {
  const tenant = queue.tenant === defaultTenant ? '' : queue.tenant;
  return href(`${screen}/${encodeURIComponent(queue.name)}`, {tenant, ...params});
}

/** The page of a job. The slashes and the @ of its id stay as they are, so that the address can be typed. */
export function jobHref(tenant: string | undefined, id: string): string {
  return href(`jobs/${id.replace(/[^/@]+/g, encodeURIComponent)}`,
    {tenant: tenant === defaultTenant ? '' : tenant ?? ''});
}

/** The list of a queue's messages in a state. Without a group, the page chooses the one that has the most. */
export function listHref(queue: QueueRef, state: string, params: Params = {}): string {
  return queueHref(queue, 'queues', {state, ...params});
}

export const pageOf = (params: URLSearchParams): number =>
  Number(/^[1-9]\d{0,5}$/.exec(params.get('page') ?? '')?.[0] ?? 1);

/** The present address with some parameters changed. An empty value removes its parameter. */
export function changed(params: Params): string {
  const {screen, queue, params: old} = route.value;
  return href(queue ? `${screen}/${encodeURIComponent(queue)}` : screen, {...Object.fromEntries(old), ...params});
}

/** Goes to an address without an entry in the browser's history. */
export function replace(hash: string): void {
  history.replaceState(null, '', hash);
  route.set(parse(hash));
}
