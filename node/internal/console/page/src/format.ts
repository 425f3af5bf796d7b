import {zone} from './settings';

type Count = number | bigint;

const grouped = new Intl.NumberFormat('en-US', {maximumFractionDigits: 0});
const compact = new Intl.NumberFormat('en-US', {notation: 'compact', maximumSignificantDigits: 3});
const fraction = new Intl.NumberFormat('en-US', {maximumSignificantDigits: 2});

export const num = (n: Count): string => grouped.format(n);

/** A number for an axis, or a rate. A small rate keeps its fraction, so that it is not taken for none. */
export function short(n: number): string {
  return (n >= 10_000 ? compact : n < 10 ? fraction : grouped).format(n);
}

export function plural(n: Count, one: string, many = `${one}s`): string {
  return `${num(n)} ${Number(n) === 1 ? one : many}`;
}

export function bytes(size: Count): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];
  const step = Math.floor(Math.log2(Math.max(1, Number(size))) / 10);
  const value = Number(size) / 1024 ** step;
  return `${value < 100 ? Number(value.toFixed(1)) : num(value)} ${units[step] ?? ''}`;
}

/** Milliseconds in their two greatest units. */
export function age(ms: Count): string {
  if (ms < 1000) return `${Math.round(Number(ms))} ms`;
  const s = Math.round(Number(ms) / 1000);
  const both = (big: number, bigUnit: string, small: number, smallUnit: string) =>
    `${num(Math.floor(big))} ${bigUnit}${small >= 1 ? ` ${Math.floor(small)} ${smallUnit}` : ''}`;
  if (s < 60) return `${s} s`;
  if (s < 3600) return both(s / 60, 'min', s % 60, 's');
  if (s < 86_400) return both(s / 3600, 'h', s % 3600 / 60, 'min');
  return both(s / 86_400, 'd', s % 86_400 / 3600, 'h');
}

/** A time as 2030-01-02T15:04:05, in the zone that the user has chosen. */
function stamp(unixMs: Count): string {
  const date = new Date(Number(unixMs));
  if (zone.value) date.setTime(date.getTime() - date.getTimezoneOffset() * 60_000);
  return Number.isNaN(date.getTime()) ? '' : date.toISOString().slice(0, -5);
}

export const clock = (unixMs: Count): string => stamp(unixMs).slice(-8);

/** A time of day, with its date unless that is the date of `now`. */
export function when(unixMs: Count, now: Count): string {
  const [day, time = ''] = stamp(unixMs).split('T');
  return stamp(now).startsWith(`${day ?? ''}T`) ? time : `${day ?? ''} ${time}`;
}

export function zoneName(): string {
  if (!zone.value) return 'UTC';
  const parts = new Intl.DateTimeFormat('en-GB', {timeZoneName: 'short'}).formatToParts();
  return parts.find(part => part.type === 'timeZoneName')?.value ?? '';
}

export function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.?!]$/.test(text) ? '' : '.');
}

export function list(items: string[], type: Intl.ListFormatType = 'conjunction'): string {
  return new Intl.ListFormat('en-GB', {type}).format(items);
}

export interface Layout {
  replicas: number;
  witnesses: number;
}

export function layoutText({replicas, witnesses}: Layout): string {
  return `${plural(replicas, 'full replica')}${witnesses > 0 ? ' and a witness' : ''}`;
}
