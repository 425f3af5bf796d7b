// The console's parser reads the cases that also test the parser of the commands.
import assert from 'node:assert/strict';
import test from 'node:test';

import table from '../../../../notation/testdata/cases.json';
import {optionsOf} from '../src/actions/options';
import {parseCount, parseDuration, parsePast, parsePerSecond, parseRate, parseSize, parseTime} from '../src/parse';

process.env.TZ = 'Asia/Tokyo';

const moment = ms => new Date(Number(ms)).toISOString();
const parsers = {
  durations: parseDuration,
  counts: parseCount,
  sizes: parseSize,
  perSecond: parsePerSecond,
  times: (field, text) => moment(parseTime(field, text, false)),
  past: (field, text) => moment(parsePast(field, text, BigInt(Date.UTC(2027, 0, 1, 12)), false)),
  rates: (field, text) => {
    const {count, periodMs, burst} = parseRate(field, text) ?? {count: 0, periodMs: 0, burst: 0};
    return `${count}/${periodMs}:${burst}`;
  },
};

for (const [kind, {accepted, refused}] of Object.entries(table)) {
  test(`${kind} are read as the commands read them`, () => {
    for (const [want, texts] of Object.entries(accepted)) {
      for (const text of texts) assert.equal(String(parsers[kind]('Field', text)), want, text);
    }
    for (const [cause, texts] of Object.entries(refused)) {
      for (const text of texts) assert.throws(() => parsers[kind]('Field', text), RegExp(`Field: .*${cause}`), text);
    }
  });
}

test('a field takes no negative duration, no part of a millisecond and no endless text', () => {
  for (const text of ['-1s', '0.5ms', '1s'.repeat(200)]) assert.throws(() => parseDuration('Due', text), /Due: use/);
  assert.equal(parseDuration('Due', ''), 0n);
});

test('a page in the local zone reads only a time without a zone in that zone', () => {
  for (const text of ['2027-01-01 09:00', '2027-01-01 UTC', '2027-01-01T00:00Z', '2027-01-01 01:00+01']) {
    assert.equal(moment(parseTime('Time', text, true)), '2027-01-01T00:00:00.000Z', text);
  }
});

test('the flag of an option says what its number counts', () => {
  const [{uint32, uint64}, into] = [optionsOf(), {}];
  uint64('bytes', 'max-bytes', 'Bytes').set(into, '10GiB');
  uint32('rate', 'publish-rate', 'Rate').set(into, '600/min');
  assert.deepEqual(into, {bytes: 10n << 30n, rate: 10});
  assert.throws(() => uint32('body', 'max-body-bytes', 'Body').set(into, '4GiB'), /Body: use at most 4,294,967,295/);
  assert.throws(() => uint64('count', 'max-messages', 'Count').set(into, '1GiB'), /Count: use a whole number/);
});
