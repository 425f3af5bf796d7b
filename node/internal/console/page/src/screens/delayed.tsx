import {useState} from 'preact/hooks';

import type {DelayedMessage, DelayedPosition} from '../../gen/tierq/v1/tierq_pb';
import {cancelDelayed, rescheduleDelayed} from '../actions/delayed';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {age, bytes} from '../format';
import {usePoll} from '../poll';
import {messagesOnAPage} from '../search';
import {shownBodyBytes} from '../text';
import {Act} from '../ui/dialog';
import {addressColumn, Bytes, jobFact, MessageDetail, messageId} from '../ui/message';
import {Command, Hint, Loaded, QueueLink, Section, Time, Unit} from '../ui/parts';
import {Pager, Table, useCursors} from '../ui/table';
import {QueuePicker} from './picker';
import {useQueueStats} from './queue';

function Open({queue, message, partitions}: {queue: QueueRef; message: DelayedMessage; partitions: number}) {
  const fleet = useFleet();
  const {partition, address} = message;
  const request = {queue: queue.name, partition, fromAddress: address, limit: 1, maxBodyBytes: shownBodyBytes};
  const poll = usePoll(request, o => api.admin.browse(request, of(queue, o)), {version: 'a body never changes'});
  return <div>
    <Loaded poll={poll}>{({messages: [found]}) => found?.address === address
      ? <MessageDetail queue={queue} message={found}
        facts={[jobFact(queue, found), ['Published', <Time at={found.publishedUnixMs}/>]]}/>
      : <Hint>Message {address} is gone.</Hint>}
    </Loaded>
    {may(fleet, 'admin', queue) && message.visibleUnixMs > fleet.nowUnixMs && <div class="acts">
      <Act action={() => rescheduleDelayed(queue, message, partitions)}>Reschedule</Act>
      <Act kind="danger" action={() => cancelDelayed(queue, message, partitions)}>Cancel the message</Act>
    </div>}
  </div>;
}

function QueueDelayed({queue}: {queue: QueueRef}) {
  const now = useFleet().nowUnixMs;
  const stats = useQueueStats(queue).data?.stats;
  const partitions = stats?.partitions ?? 1;
  const cursors = useCursors<DelayedPosition>();
  const [openId, setOpen] = useState('');
  const request = {queue: queue.name, after: cursors.at, limit: messagesOnAPage};
  const poll = usePoll(request, o => api.admin.listDelayed(request, of(queue, o)));
  return <Section title={<>Delayed in <QueueLink queue={queue}/><Unit>soonest first</Unit></>}>
    <Loaded poll={poll}>{({messages, next}) => {
      const open = messages.find(m => messageId(m) === openId) ?? messages[0];
      return <div class="cols even">
        <div>
          <Table label="Delayed messages" class="picks" rows={messages} id={messageId} selected={open}
            empty={cursors.at ? 'No more messages are delayed.' : 'No message is delayed.'} columns={[
              addressColumn(open, setOpen, partitions),
              {title: 'Due', class: 'whole', cell: m => <Time at={m.visibleUnixMs}/>},
              {title: 'In', class: 'n', cell: m => m.visibleUnixMs > now ? age(m.visibleUnixMs - now) : 'is due'},
              {title: 'Key', class: 'clip minor', cell: m => <Bytes data={m.key}/>},
              {title: 'Size', class: 'n minor', cell: m => bytes(m.bytes)},
            ]}/>
          <Pager back={cursors.back} next={next && (() => cursors.go(next))}/>
          <Command cli={{verb: 'delayed list', args: [queue.name], tenant: queue.tenant}}/>
        </div>
        {open && <Open queue={queue} message={open} partitions={partitions}/>}
      </div>;
    }}</Loaded>
  </Section>;
}

export function Delayed({queue, params}: {queue?: QueueRef; params: URLSearchParams}) {
  return <QueuePicker kind="delayed" queue={queue} search={params.get('find') ?? ''}>
    {open => <QueueDelayed queue={open}/>}
  </QueuePicker>;
}
