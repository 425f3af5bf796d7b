// The parts of the page that need no browser. test/console drives the whole page.
import assert from 'node:assert/strict';
import {execFileSync} from 'node:child_process';
import test from 'node:test';

import spellings from '../../../../../internal/filters/testdata/spellings.json';
import {actOf} from '../src/act';
import {commandLine} from '../src/cli';
import {concernsOf} from '../src/concerns';
import {filterLines} from '../src/filter';
import {age, bytes, short, when} from '../src/format';
import {allows, parseGrants} from '../src/grants';
import {jobIn} from '../src/jobid';
import {likeliestGroup, listOf} from '../src/lists';
import {lossText} from '../src/loss';
import {folded, matters} from '../src/news';
import {durationText, parseCount, parseDuration, parseRate, parseTime, rateText} from '../src/parse';
import {summary} from '../src/summary';
import {encode, preview, readable, shownBodyBytes, traceId} from '../src/text';
import {filterWarnings, scheduleWarnings} from '../src/warnings';

test('a group without a consumer is named, unless it is the only one', () => {
  const of = (groups, groupsWithoutConsumer) =>
    concernsOf({concerns: ['no-consumer'], load: {groups, waiting: 60n, dead: 0n}, groupsWithoutConsumer,
      deadLetterSources: []})[0];
  assert.equal(of(1, ['w']).text, '60 messages are waiting. No consumer is receiving.');
  assert.equal(of(2, ['audit']).text, 'No consumer receives the messages of group audit.');
  assert.equal(of(6, ['a', 'b', 'c', 'd', 'e']).note, 'no consumer in groups a, b, c and 2 more');
});

test('a dead-letter queue has dead letters, not a missing consumer', () => {
  const q = {concerns: ['no-consumer'], load: {messages: 6n}, groupsWithoutConsumer: [], deadLetterSources: ['mail']};
  assert.deepEqual(concernsOf(q).map(c => c.note), ['6 dead letters from mail']);
});

test('a link without a group opens the group that has the most of its state', () => {
  const group = (name, counts) => ({name, unfinished: 0n, retrying: 0n, dead: 0n, partitions: [], ...counts});
  const groups = [
    group('idle'), group('slow', {unfinished: 900n}), group('buried', {dead: 3n}),
    group('overdue', {unfinished: 1n, retrying: 1n, account: {retrying: 0n}}),
  ];
  const report = {groups, stats: {load: {}}, unreportedHosts: []};
  assert.deepEqual(['', 'backlog', 'dead', 'failed'].map(list => likeliestGroup(list, report).name),
    ['buried', 'slow', 'buried', 'overdue']);
  assert.deepEqual([listOf('failed', groups[3]), listOf('failed', groups[0]), listOf('x')],
    ['backlog', 'retrying', '']);
});

test('the overview leaves out routine events, and folds repeated ones', () => {
  const event = (name, details = {}) => ({event: name, text: name, shard: 5n, details});
  const quorum = (from, to) => event('quorum', {from, to});
  const all = [
    event('admin-call'), event('leader'), quorum('electing', 'healthy'), quorum('healthy', 'soft'), event('unheard-of'),
    quorum('healthy', 'soft'), quorum('soft', 'healthy'),
  ];
  assert.deepEqual(folded(all.filter(matters).map(e => ({host: 1n, event: e}))).map(e => [e.event.event, e.similar]),
    [['quorum', 1], ['unheard-of', 0], ['quorum', 0]]);
});

test('the summary names the gravest state, and the cost of the next failure', () => {
  const nextLoss = [[1, 0], [0, 0], [0, 1]].map(([stopped, readOnly], i) => ({host: i + 1, stopped, readOnly}));
  const host = (id, alive, cut) => ({host: {id, alive, raftCutFrom: id === cut ? [1, 2] : [], peerCutFrom: []}});
  const of = (queues, alive = [true, true, true], findings = [], cut = 0) =>
    summary({queues, findings, cards: [], nextLoss, hosts: alive.map((up, i) => host(i + 1, up, cut))});
  assert.equal(of({total: 0}, undefined, [], 3), 'A port of host 3 is unreachable. There is no queue yet.');
  assert.equal(of({total: 0}), 'There is no queue yet.');
  assert.equal(of({total: 1200}), 'All 1,200 queues work, and any one host can stop without harm.');
  assert.equal(of({total: 1, atRisk: 1}, [true]), 'The only queue works, on a single server with one disk.');
  assert.equal(of({total: 5, atRisk: 1}), 'All 5 queues work, but 1 of them would not if host 1 or 3 stopped.');
  assert.equal(of({total: 2, atRisk: 2}, [true, false, true]),
    'Host 2 is silent. Both queues work, but would not if host 1 or 3 stopped.');
  assert.equal(of({total: 5, stopped: 1, readOnly: 2}, [true, false, false]),
    'Hosts 2 and 3 are silent. 1 of 5 queues is unavailable.');
  assert.equal(of({total: 5, readOnly: 2, atRisk: 5}), '2 of 5 queues refuse publishes.');
  assert.equal(of({total: 3, unknown: 3}), 'All 3 queues are in a state that no host reports.');
  assert.equal(of({total: 3}, undefined, [{result: 'fail'}]), 'All 3 queues work, but a check fails.');
});

test('the summary never says that all is well above dead letters or a backlog without a consumer', () => {
  const host = id => ({host: {id, alive: true, raftCutFrom: [], peerCutFrom: []}});
  const fleet = {queues: {total: 5}, findings: [], cards: [], nextLoss: [], hosts: [1, 2, 3].map(host)};
  const failing = (dead, idle, queues = []) => ({dead, viewCounts: [5, 0, 0, 0, 0, idle], queues});
  const card = queue => ({cards: [{queue: {deadLetterSources: [], concerns: [], ...queue}}]});
  const of = (more, list) => summary({...fleet, ...more}, list);
  assert.equal(of({}, failing(0n, 0)), 'All 5 queues work, and any one host can stop without harm.');
  assert.equal(of({}, failing(26n, 3)), '26 messages are dead letters and 3 queues have a backlog without a consumer.');
  assert.equal(of({hosts: [host(1)]}, failing(1n, 0)), '1 message is a dead letter.');
  assert.equal(of({}, failing(0n, 0, [{deadLetterQueues: ['dlq']}])), 'Dead letters wait in a dead-letter queue.');
  assert.equal(of(card({concerns: ['dead'], load: {dead: 2n}})), '2 messages are dead letters.');
  assert.equal(of(card({concerns: ['no-consumer']})), '1 queue has a backlog without a consumer.');
  assert.equal(of(card({concerns: ['no-consumer'], deadLetterSources: ['mail']})),
    'Dead letters wait in a dead-letter queue.');
  assert.equal(of({findings: [{check: 'unhandled'}, {check: 'suspects'}, {result: 'fail'}]}),
    'Some jobs have no handler and workers keep crashing. A check fails.');
  assert.equal(of({queues: {total: 5, atRisk: 2}, nextLoss: [{host: 1, stopped: 2, readOnly: 0}]}, failing(2n, 0)),
    '2 messages are dead letters. 2 of 5 queues would fail if host 1 stopped.');
});

test('the search finds a job id in what is pasted from a log', () => {
  for (const text of [
    'mail/0/17', '  "mail/0/17", ', "'mail/0/17'", 'job=mail/0/17', 'job="mail/0/17"', '"job": "mail/0/17",',
    '2030/01/02 15:04:05 WARN job failed kind=a job=mail/0/17 attempt=2', '{"msg":"failed","job":"mail/0/17"}',
    'Job mail/0/17 has failed.',
  ]) assert.deepEqual(jobIn(text), {tenant: undefined, id: 'mail/0/17'}, text);
  assert.deepEqual(jobIn('job=acme/a.b-c/3/9@1700'), {tenant: 'acme', id: 'a.b-c/3/9@1700'});
  for (const text of ['', 'mail', 'acme/mail', 'mail/0', 'mail/0/x', 'job=mail/0/17x', '2030/01/02 15:04:05 WARN']) {
    assert.equal(jobIn(text), undefined, text);
  }
});

test('the summary names a sick host and a bad link', () => {
  const sound = {alive: true, health: 'healthy', healthCause: '', raftCutFrom: [], peerCutFrom: [], raftSlowWith: []};
  const of = (...hosts) => summary({queues: {total: 0}, findings: [], cards: [], hosts: [1, 2, 3].map(id =>
    ({host: {id, ...sound, ...hosts[id - 1]}}))}).replace('There is no queue yet.', '');
  const cutFrom = id => ({raftCutFrom: [id], peerCutFrom: [id]});
  assert.equal(of(), '');
  assert.equal(of({health: 'stalled', healthCause: 'disk'}), 'The disk of host 1 is stalled. ');
  assert.equal(of(cutFrom(2), cutFrom(1)), 'Hosts 1 and 2 do not reach each other. ');
  assert.equal(of(cutFrom(2), {...cutFrom(1), alive: false}), 'Hosts 1 and 2 do not reach each other. ');
  assert.equal(of({}, {alive: false, health: 'gone'}), 'Host 2 is silent. ');
  assert.equal(of({raftSlowWith: [3]}, {}, {raftSlowWith: [1]}), 'The link between hosts 1 and 3 is slow. ');
  assert.equal(of({raftSlowWith: [3]}, {raftSlowWith: [3]}, {health: 'slow', healthCause: 'links'}),
    'The links of host 3 are slow. ');
});

test('bash reads a command as the words that the page meant', () => {
  globalThis.location = new URL('http://127.0.0.1:7188/console/');
  const words = ['', 'a b', "it's", '$(exit 1)', '`x`', '$default', '~', '*', 'a\nb', '\x1b[2J!\\', 'é\u202e1', '=x'];
  for (const word of words) {
    const line = commandLine({verb: 'send', args: [word], flags: {key: word}});
    assert.doesNotMatch(line, /[\p{Cc}\u202e]/u);
    const read = execFileSync('bash', ['-c', `tierq() { printf '%s\\0' "$@"; }; ${line}`], {encoding: 'utf8'});
    assert.deepEqual(read.split('\0'), ['send', word, '--key', word, '']);
  }
  assert.equal(commandLine({verb: 'send', args: ['q', '-1'], tenant: 'acme'}, 'default'),
    'tierq send --tenant acme -- q -1');
  globalThis.location = new URL('https://queues.example/console/');
  assert.equal(commandLine({verb: 'events', tenant: 'acme'}, 'acme'), 'tierq events --addr queues.example:443 --tls');
});

test('a body is shown exactly', () => {
  const shown = text => readable(encode(text), encode(text).length);
  assert.deepEqual(shown('{"n":12345678901234567890,"n":[],"s":"a, {\\"b\\"} "}'),
    {kind: 'JSON', text: '{\n  "n": 12345678901234567890,\n  "n": [],\n  "s": "a, {\\"b\\"} "\n}'});
  assert.deepEqual(shown('a\u202eb\r\n'), {kind: 'text', text: 'a\\u202eb\\u000d\n'});
  assert.equal(readable(Uint8Array.of(0xff, 0x41), 2).text, `${'ff 41'.padEnd(49)}·A`);
  assert.deepEqual(shown('€'.repeat(shownBodyBytes)), {kind: 'text', text: '€'.repeat(5461)});
  assert.equal(preview(encode('a€'), 2), 'a…');
  assert.equal(preview(Uint8Array.of(0xe2, 0x82)), 'e2 82');
});

test('fields take durations and whole numbers, and name what is wrong', () => {
  for (const ms of [0n, 1n, 61_001n, 2_592_000_000n]) assert.equal(parseDuration('Delay', durationText(ms)), ms);
  assert.equal(parseDuration('Delay', ' 1d 30m'), 88_200_000n);
  for (const bad of ['5', '-1s', '1,5h', 's', '999999d']) assert.throws(() => parseDuration('Due', bad), /Due: use/);
  assert.equal(parseCount('Bytes', '18,446,744,073,709,551,615'), 2n ** 64n - 1n);
  for (const bad of ['-1', '1,5', '1.5', '010', '4294967296']) assert.throws(() => parseCount('N', bad, 32), /N: use/);
});

test('figures are short, and a small one is not 0', () => {
  assert.deepEqual([0.04, 9.96, 1234, 45_678].map(short), ['0.04', '10', '1,234', '45.7K']);
  assert.deepEqual([0, 1023, 1536, 2n ** 64n - 1n].map(bytes), ['0 B', '1,023 B', '1.5 KiB', '16 EiB']);
  assert.deepEqual([999, 59_600, 3_660_000, 90_000_000].map(age), ['999 ms', '1 min', '1 h 1 min', '1 d 1 h']);
  const noon = Date.UTC(2030, 0, 2, 12);
  assert.deepEqual([when(noon, noon + 1), when(noon, noon + 86_400_000)], ['12:00:00', '2030-01-02 12:00:00']);
});

test('a trace id comes only from a well-formed traceparent', () => {
  const id = '1a'.repeat(16);
  const of = (name, value) => traceId([{name, value: encode(value)}]);
  assert.equal(of('traceparent', `00-${id}-2222222222222222-01`), id);
  assert.equal(of('traceparent', id), undefined);
  assert.equal(of('other', `00-${id}-2222222222222222-01`), undefined);
});

test('a rate is read as the command line reads it', () => {
  const rates = [['100/1s', '100/1s'], [' 1,000 / m : 5', '1000/1m:5'], ['1/1d', '1/24h'], ['none', '0']];
  for (const [typed, text] of rates) {
    assert.equal(rateText(parseRate('Rate', typed)), text);
  }
  for (const typed of ['100', '0/1s', '1/2d', '1/1s:0', '2000000/1s', '1/1', '1,5/1s']) {
    assert.throws(() => parseRate('Rate', typed), /^Error: Rate: use/, typed);
  }
});

test('a filter is written as the command line takes it', () => {
  const term = t => ({header: '', values: [], prefixes: [], ...t});
  const clauses = [
    {terms: [term({header: 'type', prefixes: ['order.']}), term({key: true, not: true, values: ['a|b', '', ' "x" ']})]},
    {terms: [term({header: '$key', values: ['~=*\\'], prefixes: ['']})]},
  ];
  assert.deepEqual(filterLines({clauses}),
    [String.raw`type=order.*,$key!=a\|b|""|\ "x"\ `, String.raw`\$key=\~\=\*\\|*`]);
});

test('a strict queue with two full replicas is no warning in a whole fleet', () => {
  const hosts = [1, 2, 3].map(id => ({host: {id, alive: true, raftCutFrom: [], peerCutFrom: []}}));
  const nextLoss = [1, 1, 0].map((readOnly, i) => ({host: i + 1, stopped: 0, readOnly}));
  assert.equal(summary({queues: {total: 2, atRisk: 1}, findings: [{result: 'warn'}], cards: [], nextLoss, hosts}),
    'Both queues work, and deliveries continue if any one host stops.');
});

test('a time is read with its zone, or else in that of the page', () => {
  for (const typed of ['2030-01-02 15:04', ' 2030-01-02t15:04:00z ', '2030-01-02T16:04:00+01:00']) {
    assert.equal(parseTime('Time', typed, false), Date.UTC(2030, 0, 2, 15, 4), typed);
  }
  assert.equal(parseTime('Time', '2030-01-02', true), new Date(2030, 0, 2).getTime());
  for (const typed of ['', '1042', 'yesterday', '2030-02-30', '2030-13-01', '2030-01-02 25:00', '1969-01-01']) {
    assert.throws(() => parseTime('Time', typed, false), /^Error: Time: use/, typed);
  }
});

test('a grant gives its role on the queues that it names', () => {
  const grants = [...parseGrants('Q', ['consume'], ' mail-*, orders'), 'admin:own'];
  const roles = queue => ['produce', 'consume', 'admin'].filter(role => allows(grants, role, queue)).join();
  assert.deepEqual(['mail-', 'mail', 'orders', 'orders2', 'own'].map(roles),
    ['consume', '', 'consume', '', 'produce,consume,admin']);
  for (const text of [',', '*a', 'produce:a']) assert.throws(() => parseGrants('Q', ['admin'], text), /Q: use names/);
  assert.throws(() => parseGrants('Q', ['operator'], 'a'), /all queues/);
});

test('only a record is an act, and its token keeps all digits', () => {
  for (const body of ['', 'null', '[1]', '{"id":{},"kind":"intent"}']) assert.equal(actOf(encode(body)), undefined);
  const act = actOf(encode(
    '{"id":"a","kind":"intent","time":"2030-01-02T03:04:05Z","caller":{"token_id":9007199254740993},"call":{}}'));
  assert.deepEqual([act.tokenId, act.outcome, act.call], ['9007199254740993', 'unknown', '']);
});

test('a likely mistake gets the warning of the commands', () => {
  for (const [theirs, ours] of Object.entries(spellings)) {
    assert.deepEqual(filterWarnings(`a=1\nb=2, ${theirs}`).map(text => text.split('mean ')[1]), [`"${ours}"?`]);
    assert.deepEqual(filterWarnings(ours), []);
  }
  assert.match(scheduleWarnings({zone: 'Asia/Tokyo', everyMs: 1000n})[0], /midnight UTC/);
  assert.match(scheduleWarnings({zone: 'EST', everyMs: 0n})[0], /New_York/);
  assert.deepEqual(scheduleWarnings({zone: 'Asia/Tokyo', everyMs: 0n}), []);
});

test('a loss is worded as the commands word it', () => {
  const of = counts => lossText({unfinished: 0n, dead: 0n, unmatched: 0n, finished: 0n, incomplete: '', ...counts});
  assert.equal(of({}), 'no unfinished message');
  assert.equal(of({unfinished: 3n, dead: 1n, finished: 2n}),
    '3 unfinished messages, 1 dead letter and 2 messages kept for replay');
  assert.equal(of({unmatched: 1n, incomplete: 'why'}), 'at least 1 unmatched message (why)');
  assert.equal(of({incomplete: 'why'}), 'an unknown number of messages (why)');
});
