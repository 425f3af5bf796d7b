// What the SQS API tells of a queue and of a message.
import type {Header} from '../../gen/tierq/v1/tierq_pb';
import {api, of, type QueueRef} from '../api';
import {current, usePoll} from '../poll';
import {Facts, Section, UserText} from './parts';

export function SQSAttributes({attributes}: {attributes: Record<string, string>}) {
  const all = Object.entries(attributes).sort(([a], [b]) => a < b ? -1 : 1);
  return all.length > 0 && <Section title="SQS attributes">
    <div class="attributes"><Facts facts={all.map(([name, value]) => [name, <UserText text={value}/>])}/></div>
  </Section>;
}

/** The id of a message of a queue. The id is empty unless the queue is one of SQS. */
export function useSQSMessageId(queue: QueueRef, m: {partition: number; address: bigint; headers: Header[]}): string {
  const firstId = new TextDecoder().decode(m.headers.find(h => h.name === 'tierq-first-id')?.value);
  // The first id alone names a letter, which may lie in another queue than this one.
  const partition = /^\d+-\d+$/.test(firstId) ? 0 : m.partition;
  const request = {queue: queue.name, partition, address: m.address, firstId};
  const poll = usePoll([queue, request], o => api.monitor.getSQSMessageID(request, of(queue, o)),
    {version: 'an id never changes', lasting: problem => problem.unsupported});
  return current(poll)?.messageId ?? '';
}
