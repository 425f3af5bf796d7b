// What users type into fields. Each error names the field and the fix.

const units: Record<string, bigint> = {d: 86_400_000n, h: 3_600_000n, m: 60_000n, s: 1000n, ms: 1n};

/** The greatest duration that the command line takes, about 292 years. */
const maxDurationMs = 9_223_372_036_854n;

/** Reads a duration such as 1h30m as milliseconds. The empty text is 0. */
export function parseDuration(field: string, text: string): bigint {
  const packed = text.replaceAll(' ', '');
  if (!/^(0|(\d{1,15}(ms|[dhms]))*)$/.test(packed)) {
    throw new Error(`${field}: use whole numbers with the units ms, s, m, h or d, such as 30s or 1h30m`);
  }
  const parts = [...packed.matchAll(/(\d+)(ms|[dhms])/g)];
  const ms = parts.reduce((sum, [, n = '', unit = '']) => sum + BigInt(n) * (units[unit] ?? 0n), 0n);
  if (ms > maxDurationMs) throw new Error(`${field}: use less than 292 years`);
  return ms;
}

/** Writes milliseconds as parseDuration and the command line read them. */
export function durationText(ms: bigint): string {
  let text = '';
  for (const [unit, size] of Object.entries(units).slice(1)) {
    if (ms >= size) text += `${ms / size}${unit}`;
    ms %= size;
  }
  return text || '0';
}

/** Reads a whole number of so many bits. The empty text is 0. */
export function parseCount(field: string, text: string, bits: 32 | 64 = 64): bigint {
  const digits = text.trim().replace(/,(?=\d{3}(,|$))/g, '');
  const most = 2n ** BigInt(bits) - 1n;
  if (!/^\d{0,20}$/.test(digits) || BigInt(digits) > most) {
    throw new Error(`${field}: use a whole number from 0 to ${most.toLocaleString('en-US')}`);
  }
  return BigInt(digits);
}

/** Reads a time such as 2030-01-02 15:04:05 as Unix milliseconds. A time without a zone is in UTC, unless `local`. */
export function parseTime(field: string, text: string, local: boolean): number {
  const [, day = '', clock = '00:00', zone = local ? '' : 'Z'] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d)?) ?(Z|[+-]\d\d:\d\d)?)?$/.exec(text.trim().toUpperCase()) ?? [];
  const ms = Date.parse(`${day}T${clock}${zone}`);
  // Date takes 30 February for a day of March.
  if (!day || !(ms > 0) || !new Date(day).toISOString().startsWith(day)) {
    throw new Error(`${field}: use a time after 1970, such as 2030-01-02 15:04:05 or 2030-01-02T15:04:05+01:00`);
  }
  return ms;
}

interface RateFields {
  count: number;
  periodMs: bigint;
  burst: number;
}

/** Reads COUNT/PERIOD[:BURST]. The empty text, 0 and none are no limit. */
export function parseRate(field: string, text: string): RateFields | undefined {
  const packed = text.replaceAll(' ', '');
  if (/^(0|none)?$/i.test(packed)) return undefined;
  const [, count = '0', period = '', burst] = /^([\d,]{1,9})\/([^:]+)(?::([\d,]{1,9}))?$/.exec(packed) ?? [];
  const [n, most] = [count, burst ?? '1'].map(digits => Number(digits.replaceAll(',', '')));
  if (!n || !most || Math.max(n, most) > 1_000_000) {
    throw new Error(`${field}: use a count and a period, such as 100/1s, or 10/1m:5 with a burst; at most 1,000,000`);
  }
  const periodMs = parseDuration(field, period.replace(/^(?=\D)/, '1'));
  if (periodMs < 1n || periodMs > 86_400_000n) throw new Error(`${field}: use a period from 1ms to 1d`);
  return {count: n, periodMs, burst: burst ? most : 0};
}

/** Writes a rate as parseRate and the command line read it; 0 for none. */
export function rateText(rate?: RateFields): string {
  return rate ? `${rate.count}/${durationText(rate.periodMs)}${rate.burst > 0 ? `:${rate.burst}` : ''}` : '0';
}

/** Reads a time as parseTime does, or how long ago that was. The empty text is 0. */
export function parsePast(field: string, text: string, now: bigint, local: boolean): bigint {
  if (!text.trim()) return 0n;
  if (text.includes('-')) return BigInt(parseTime(field, text, local));
  if (!/^\s*(\d{1,15}(ms|[dhms])\s*)+$/.test(text)) {
    throw new Error(`${field}: use how long ago, such as 2h, or a time such as 2030-01-02 15:04:05`);
  }
  const at = now - parseDuration(field, text.trim());
  return at > 0 ? at : 1n;
}
