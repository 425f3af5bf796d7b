import type {ComponentChildren} from 'preact';

import type {Header} from '../../gen/tierq/v1/tierq_pb';
import type {QueueRef} from '../api';
import {bytes} from '../format';
import {jobId} from '../jobid';
import {jobHref} from '../route';
import {decode, preview, readable, shownBodyBytes, traceId, visible} from '../text';
import {Facts, Hint, Unit, UserText} from './parts';
import {useSQSMessageId} from './sqs';
import {type Column, RowButton} from './table';

/** What browsed, dead and delayed messages have in common. */
export interface Shown {
  address: bigint;
  partition: number;
  key: Uint8Array;
  priority: number;
  headers: Header[];
  body: Uint8Array;
  /** The size of the whole body, if `body` may be only its start. */
  bodyBytes?: bigint;
}

export const messageId = (m: Pick<Shown, 'address' | 'partition'>): string => `${m.partition}/${m.address}`;

export const Bytes = ({data, most}: {data: Uint8Array; most?: number}) => <bdi>{preview(data, most)}</bdi>;

/** The first column of a table in which one message is open. */
export function addressColumn<M extends Pick<Shown, 'address' | 'partition'>>(
  open: M | undefined, setOpen: (id: string) => void, partitions: number,
): Column<M> {
  return {title: 'Address', class: 'address', cell: m =>
    <RowButton pressed={m === open} onClick={() => setOpen(messageId(m))}>
      {partitions > 1 && <span class="tenant">{m.partition}:</span>}{m.address}
    </RowButton>};
}

export function headerOf(m: Pick<Shown, 'headers'>, name: string): string {
  const value = m.headers.find(h => h.name === name)?.value;
  return value ? decode(value) ?? preview(value) : '';
}

/** The headers without those that a move to a dead-letter queue has added. */
export const ownHeaders = (m: Pick<Shown, 'headers'>): Header[] =>
  m.headers.filter(h => !/^tierq-(dead|first)-/.test(h.name));

/** The job library keeps a job's kind in this header. */
const kindOf = (m: Shown) => headerOf(m, 'kind').slice(0, 256);

export const kindColumn = (rows: Shown[]): Column<Shown> | false =>
  rows.some(kindOf) && {title: 'Kind', class: 'kind', cell: m => <UserText text={kindOf(m)}/>};

export const keyColumn = (rows: Shown[]): Column<Shown> | false =>
  rows.some(m => m.key.length > 0) && {title: 'Key', class: 'kind minor', cell: m => <Bytes data={m.key}/>};

export const errorColumn = (rows: {reason: string}[]): Column<{reason: string}> => ({
  title: 'Last error', class: rows.some(m => m.reason) ? 'error' : 'whole',
  cell: ({reason}) => reason && <bdi title={visible(reason)}>{visible(reason)}</bdi>,
});

export const bodyColumn: Column<Shown> = {title: 'Body', class: 'clip body', cell: m => <Bytes data={m.body}/>};

export const JobLink = ({tenant, id}: {tenant: string; id: string}) =>
  <a class="job-id" href={jobHref(tenant, id)}>{visible(id)}</a>;

/** The fact that leads from an opened message to the page of its job. */
export const jobFact = (queue: QueueRef, m: Pick<Shown, 'address' | 'partition'>): [string, ComponentChildren] =>
  ['Job id', <JobLink tenant={queue.tenant} id={jobId(queue.name, m)}/>];

interface Props {
  queue: QueueRef;
  message: Shown;
  facts?: [string, ComponentChildren][];
  children?: ComponentChildren;
}

export function MessageDetail({queue, message: m, facts = [], children}: Props) {
  const size = Number(m.bodyBytes ?? m.body.length);
  const body = readable(m.body, size);
  const sqsId = useSQSMessageId(queue, m);
  return <div class="detail">
    <div>
      <h3>Message {m.address}<Unit>partition {m.partition}, {body.kind}, {bytes(size)}</Unit></h3>
      <Facts facts={[
        ...facts, ['Key', m.key.length > 0 && <Bytes data={m.key}/>], ['Priority', m.priority > 0 && m.priority],
        ['Trace id', traceId(m.headers)], ['SQS message id', sqsId && <code>{sqsId}</code>],
      ]}/>
      {m.headers.length > 0 && <div class="headers" role="group" aria-label="Headers">
        <Facts facts={m.headers.map(h => [<UserText text={h.name}/>, <Bytes data={h.value} most={1024}/>])}/>
      </div>}
    </div>
    <div>
      {size > 0
        ? <pre class={body.kind} tabIndex={0} role="group" aria-label="Body">{body.text}</pre>
        : <Hint>The body is empty.</Hint>}
      {size > shownBodyBytes && <Hint>The page shows the first {bytes(shownBodyBytes)} of the body.</Hint>}
      {children}
    </div>
  </div>;
}
