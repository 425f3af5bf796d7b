// What users type into fields, in the notation of docs/reference/notation.md. The cases of node/notation/testdata test
// this parser and that of the commands. Each error names the field and the fix. An empty field is 0.

/** Bounds the text of any value. */
const maxLength = 256;

function refuse(field: string, fix: string, cause?: string): never {
  throw new Error(`${field}: use ${fix}${cause ? `; your text ${cause}` : ''}`);
}

const twoMeanings = (mark: string) => `has a ${mark} that may mean two things`;
const decimal = /^(\d+(\.\d+)?|\.\d+)$/;
const grouped = /^[1-9]\d{0,2}(,\d{3})+$/;

/** Reads a decimal number exactly, as a numerator and a denominator. */
function fraction(number: string): [bigint, bigint] {
  const [whole = '', part = ''] = number.split('.');
  return [BigInt(whole + part), 10n ** BigInt(part.length)];
}

/** Multiplies a decimal number, and rounds down. */
function times(number: string, factor: bigint): bigint {
  const [n, d] = fraction(number);
  return n * factor / d;
}

const msNs = 1_000_000n;
const dayMs = 86_400_000n;

/** The units of a duration, in nanoseconds. */
const units: [RegExp, bigint][] = [
  [/^ns$/, 1n], [/^[uµμ]s$/, 1000n], [/^ms$/, msNs], [/^(s|sec(ond)?s?)$/, 1000n * msNs],
  [/^(m|min(ute)?s?)$/, 60_000n * msNs], [/^(h|h(ou)?rs?)$/, 3_600_000n * msNs], [/^(d|days?)$/, dayMs * msNs],
  [/^(w|weeks?)$/, 7n * dayMs * msNs], [/^(y|y(ea)?rs?)$/, 365n * dayMs * msNs],
];
const durationPart = /^ *(\d+(?:\.\d*)?|\.\d+) *(\p{L}*)/u;

/** Reads a duration such as 1h30m or 5min as milliseconds. */
export function parseDuration(field: string, text: string): bigint {
  const forms = 'a number and its unit, such as 500ms, 30s, 5m, 1h30m, 7d or 2w';
  let rest = text.replace(/^ *(\+(?=\S))?| +$/g, '');
  let ns = 0n;
  if (rest === '0') return 0n;
  while (rest) {
    const [part, number = '', name = ''] = durationPart.exec(rest) ?? [];
    if (!part || text.length > maxLength) refuse(field, forms);
    rest = rest.slice(part.length);
    if (name === 'M') refuse(field, `${number}m for minutes, or days such as 30d`, 'may mean minutes or months');
    if (/^(mo|month)s?$/i.test(name)) refuse(field, 'days, such as 30d', 'counts months, which differ in length');
    if (!name && !rest) refuse(field, `${number}s, ${number}m, ${number}h or ${number}d`, 'lacks a unit');
    if (!name && rest.startsWith(',')) refuse(field, '1.5s for a fraction, or 1500s', twoMeanings('comma'));
    const [, size] = units.find(([names]) => names.test(name.toLowerCase())) ?? refuse(field, forms);
    ns += times(number, size);
  }
  if (ns >= 2n ** 63n) refuse(field, 'at most 106751d');
  if (ns % msNs) refuse(field, 'whole milliseconds');
  return ns / msNs;
}

/** Writes milliseconds as parseDuration and the command line read them. */
export function durationText(ms: bigint): string {
  let text = '';
  for (const [unit, size] of Object.entries({h: 3_600_000n, m: 60_000n, s: 1000n, ms: 1n})) {
    if (ms >= size) text += `${ms / size}${unit}`;
    ms %= size;
  }
  return text || '0';
}

/** Reads a whole number without a unit, and returns undefined for any other text. */
function wholeNumber(field: string, text: string): bigint | undefined {
  if (text.length > maxLength) return undefined;
  if (/^0[0_]*[1-7][0-7_]+$/.test(text)) refuse(field, 'no leading zero', 'may be an octal number');
  if (grouped.test(text)) return BigInt(text.replaceAll(',', ''));
  if (/^(\d+(_\d+)*|0x[\da-f]+|0o[0-7]+|0b[01]+)$/i.test(text)) return BigInt(text.replaceAll('_', ''));
  const [, number, exponent = ''] = /^(\d+(?:\.\d+)?)e\+?(\d\d?)$/i.exec(text) ?? [];
  if (!number) return undefined;
  const [n, d] = fraction(number);
  const scaled = n * 10n ** BigInt(exponent);
  return scaled % d ? undefined : scaled / d;
}

type Bits = 32 | 64;

function fit(field: string, n: bigint, bits: Bits): bigint {
  const most = 2n ** BigInt(bits) - 1n;
  return n > most ? refuse(field, `at most ${most.toLocaleString('en-US')}`, 'is too large') : n;
}

/** Reads a whole number of so many bits. */
export function parseCount(field: string, text: string, bits: Bits = 64): bigint {
  const n = wholeNumber(field, text.trim() || '0') ?? refuse(field, 'a whole number, such as 500 or 1,000,000');
  return fit(field, n, bits);
}

/** Reads a number of bytes, such as 65536, 10GB or 1.5GiB. */
export function parseSize(field: string, text: string, bits: Bits = 64): bigint {
  const forms = 'whole bytes or a number and its unit, such as 65536, 64KiB, 1.5GiB or 10GB';
  const whole = wholeNumber(field, text.trim() || '0');
  if (whole !== undefined) return fit(field, whole, bits);
  const [, number = '', unit = ''] = /^([\d.,]+) *([a-z]*)$/.exec(text.trim().toLowerCase()) ?? [];
  if (!number || text.length > maxLength) refuse(field, forms);
  if (/^(b|bytes?)?$/.test(unit)) {
    if (!grouped.test(number) && /[.,]/.test(number)) refuse(field, forms, 'is not a whole number of bytes');
    return fit(field, BigInt(number.replaceAll(',', '')), bits);
  }
  if (number.includes(',')) refuse(field, '1.5GB for a fraction, or 1500GB', twoMeanings('comma'));
  if (!decimal.test(number)) refuse(field, forms);
  const [, prefix, binary] = /^([kmgtpezy])(i?)b?$/.exec(unit) ?? [];
  if (!prefix) refuse(field, 'kB, MB, GB or TB, or KiB, MiB, GiB or TiB', 'has an unknown unit');
  const n = times(number, (binary ? 1024n : 1000n) ** BigInt('kmgtpezy'.indexOf(prefix) + 1));
  if (!n && /[1-9]/.test(number)) refuse(field, forms, 'is less than a byte');
  return fit(field, n, bits);
}

interface RateFields {
  count: number;
  periodMs: bigint;
  burst: number;
}

const maxRateCount = 1_000_000n;
const ratePattern = /^([^/]+)(?:\/| per ) *([^:]+)(?::(.+))?$/;

/** Reads the number before the slash of a rate, as a fraction in its lowest terms. */
function rateCount(field: string, number: string): [bigint, bigint] {
  const whole = wholeNumber(field, number);
  const fix = '1.5/s for a fraction, or 1500/s';
  if (whole === undefined && number.includes(',')) refuse(field, fix, twoMeanings('comma'));
  if (/^[1-9]\d{0,2}\.\d{3}$/.test(number)) refuse(field, fix, twoMeanings('point'));
  const [n, d] = decimal.test(number) ? fraction(number) : [whole ?? 0n, 1n];
  if (!n || n > maxRateCount * d) refuse(field, 'a count above 0 and up to 1,000,000, or none for no limit');
  const gcd = (a: bigint, b: bigint): bigint => b ? gcd(b, a % b) : a;
  return [n / gcd(n, d), d / gcd(n, d)];
}

function ratePeriod(field: string, text: string): bigint {
  try {
    const ms = parseDuration(field, text.replace(/^(?=[^\d.])/, '1'));
    if (ms >= 1n && ms <= dayMs) return ms;
  } catch {
    // The advice for a duration names units that are too long for a period.
  }
  return refuse(field, 'a period from 1ms to 1d with its unit, such as 100/1s');
}

/** Reads COUNT/PERIOD[:BURST]. A fraction lengthens the period: 0.5/s is 1 in 2s. 0 and none are no limit. */
export function parseRate(field: string, text: string): RateFields | undefined {
  if (/^(0|none)?$/i.test(text.trim())) return undefined;
  const [, number, period = '', most] = ratePattern.exec(text.trim()) ?? [];
  if (!number || text.length > maxLength) {
    refuse(field, 'a count and a period, such as 100/1s, or 10/1m:5 with a burst of 5');
  }
  const [count, periods] = rateCount(field, number.trim());
  const periodMs = ratePeriod(field, period) * periods;
  if (count > maxRateCount || periodMs > dayMs) {
    refuse(field, 'a whole count and a period up to 1d, such as 1/3s', 'is too fine a fraction');
  }
  const burst = most ? wholeNumber(field, most.trim()) ?? 0n : 0n;
  if (most && (!burst || burst > maxRateCount)) refuse(field, 'a burst from 1 to 1,000,000 after the colon');
  return {count: Number(count), periodMs, burst: Number(burst)};
}

/** Writes a rate as parseRate and the command line read it; 0 for none. */
export function rateText(rate?: RateFields): string {
  return rate ? `${rate.count}/${durationText(rate.periodMs)}${rate.burst > 0 ? `:${rate.burst}` : ''}` : '0';
}

/** Reads a whole number a second: a count, or a rate such as 600/min. */
export function parsePerSecond(field: string, text: string, bits: Bits = 64): bigint {
  const rate = ratePattern.test(text) ? parseRate(field, text) : undefined;
  if (!rate) return parseCount(field, text, bits);
  const scaled = BigInt(rate.count) * 1000n;
  if (rate.burst || scaled % rate.periodMs) refuse(field, 'a whole number a second, such as 50/s or 600/min');
  return scaled / rate.periodMs;
}

/** Reads the value of an integer option. The name of its flag says what the value counts. */
export function parseNumber(field: string, text: string, flag: string, bits: Bits = 64): bigint {
  if (/bytes|size/.test(flag)) return parseSize(field, text, bits);
  return (flag.endsWith('rate') ? parsePerSecond : parseCount)(field, text, bits);
}

const timeForms = 'a time such as 2030-01-02, 2030-01-02 15:04 or 2030-01-02T15:04:05+01:00';
const timePattern = new RegExp(String.raw`^(\d{4})[-/](\d\d?)[-/](\d\d?)` +
  String.raw`(?:(?:T| +)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? *(?:Z|UTC|GMT|([+-]\d\d)(?::?(\d\d))?)?| *UTC)?$`);

/** Reads a time such as 2030-01-02 15:04:05 as Unix milliseconds. A time without a zone is in UTC, unless `local`. */
export function parseTime(field: string, text: string, local: boolean): number {
  const upper = text.replace(/^ +| +$/g, '').toUpperCase();
  const [, year, month = '', day = '', hour = '', minute = '00', second = '00', part = '', east, eastMinutes = '00'] =
    timePattern.exec(upper) ?? [];
  if (/^\d\d?[-/.]\d\d?[-/.]\d{2,4}\b/.test(upper)) {
    refuse(field, 'the year first, as in 2030-01-02', 'may begin with the day or the month');
  }
  if (!year && /:\d\d *[A-Z][A-Z/_]{2,}$/.test(upper)) {
    refuse(field, 'an offset, as in 2030-01-02 15:04+01:00', 'names a zone, which may have several offsets');
  }
  if (!year || text.length > maxLength) refuse(field, timeForms);
  const two = (digits: string) => digits.padStart(2, '0');
  const wall = `${year}-${two(month)}-${two(day)}T${two(hour)}:${minute}:${second}.${part.padEnd(3, '0').slice(0, 3)}`;
  const ms = Date.parse(wall + (east ? `${east}:${eastMinutes}` : local && /\d$/.test(upper) ? '' : 'Z'));
  // Date takes 30 February for a day of March.
  if (Number.isNaN(ms) || !new Date(`${wall}Z`).toISOString().startsWith(wall)) {
    refuse(field, 'year-month-day, and a time from 00:00 to 23:59', 'names a time that does not exist');
  }
  return ms > 0 ? ms : refuse(field, 'a time after 1970');
}

/** Reads a time as parseTime does, or how long ago that was. */
export function parsePast(field: string, text: string, now: bigint, local: boolean): bigint {
  if (!text.trim()) return 0n;
  if (/^ *\d+([-/]|\.\d+\.)/.test(text)) return BigInt(parseTime(field, text, local));
  if (!/^ *\+?\.?\d/.test(text)) refuse(field, `how long ago, such as 2h, or ${timeForms}`);
  const at = now - parseDuration(field, text.replace(/ ago *$/, ''));
  return at > 0 ? at : 1n;
}
