import {useState} from 'preact/hooks';

import {api, of, type QueueRef} from '../api';
import {bytes} from '../format';
import {parseCount} from '../parse';
import {usePoll} from '../poll';
import type {Place, Search} from '../search';
import {shownBodyBytes} from '../text';
import {addressColumn, Bytes, MessageDetail, messageId} from '../ui/message';
import {Command, Hint, Loaded, Section, Time} from '../ui/parts';
import {Pager, Table, useCursors} from '../ui/table';
import {Found, messagesOnAPage} from './found';
import {SearchForm} from './searchform';

export {messagesOnAPage, type Place};

/** Turns to the page that an answer names; undefined at the end of a list. */
export function turn(go: (to: Place) => void, answer: {nextAddress: bigint; nextPartition: number}) {
  if (!answer.nextAddress) return undefined;
  return () => go({fromAddress: answer.nextAddress, fromPartition: answer.nextPartition});
}

function Jump({partitions, go}: {partitions: number; go: (to: Place) => void}) {
  return <form class="acts" onSubmit={e => {
    e.preventDefault();
    const value = (name: string) => e.currentTarget.querySelector<HTMLInputElement>(`[name=${name}]`)?.value ?? '';
    go({fromAddress: parseCount('Address', value('from')), fromPartition: Number(value('in'))});
  }}>
    <input name="from" aria-label="From address" placeholder="From address" size={12} inputMode="numeric"
      pattern="\d{0,19}" title="A whole number of at most 19 digits" autocomplete="off"/>
    {partitions > 1 && <select name="in" aria-label="From partition">
      {Array.from({length: partitions}, (_, n) => <option value={n}>in partition {n}</option>)}
    </select>}
    <button>Show</button>
  </form>;
}

interface Props {
  queue: QueueRef;
  partitions: number;
  /** The number of messages. The list is read again when that number changes. */
  stored?: bigint;
}

export function Browse({groups, ...props}: Props & {groups: string[]}) {
  const [asked, setAsked] = useState<{search?: Search; count: number}>({count: 0});
  return <Section title="Messages">
    <SearchForm groups={groups} active={asked.search !== undefined}
      go={search => setAsked({search, count: asked.count + 1})}/>
    {asked.search ? <Found key={asked.count} {...props} search={asked.search}/> : <Stored {...props}/>}
  </Section>;
}

function Stored({queue, partitions, stored}: Props) {
  const cursors = useCursors<Place>();
  const [openId, setOpen] = useState('');
  const request = {queue: queue.name, ...cursors.at, limit: messagesOnAPage, maxBodyBytes: shownBodyBytes};
  // A busy queue would take a message away while it is being read, so an opened message holds the list still.
  const poll = usePoll(request, o => api.admin.browse(request, of(queue, o)),
    {version: openId || (stored ?? 'unknown')});
  const go = (to: Place) => {
    setOpen('');
    cursors.go(to);
  };
  return <Loaded poll={poll}>{page => {
    const open = page.messages.find(m => messageId(m) === openId) ?? page.messages[0];
    return <div class="cols messages">
      <div>
        <Table label="Messages" class="picks" rows={page.messages} id={messageId} selected={open}
          empty={cursors.at ? 'No message is stored from here on.' : 'The queue stores no message.'} columns={[
            addressColumn(open, setOpen, partitions),
            {title: 'Published', class: 'whole', cell: m => <Time at={m.publishedUnixMs}/>},
            {title: 'Key', class: 'clip minor', cell: m => <Bytes data={m.key}/>},
            page.messages.some(m => m.priority > 0) && {title: 'Priority', class: 'n minor', cell: m => m.priority},
            {title: 'Size', class: 'n minor', cell: m => bytes(m.bodyBytes)},
            {title: 'Body', class: 'clip body', cell: m => <Bytes data={m.body}/>},
          ]}/>
        <Pager back={cursors.back} next={turn(go, page)}/>
        <Jump partitions={partitions} go={go}/>
        {open && <Hint>Looking takes no message. A search in a group shows states, and lets an admin act.</Hint>}
      </div>
      {open && <MessageDetail message={open} facts={[
        ['Due', open.visibleUnixMs > 0 && <Time at={open.visibleUnixMs}/>],
        ['Expires', open.expiresUnixMs > 0 && <Time at={open.expiresUnixMs}/>],
      ]}>
        <Command cli={{verb: 'browse', args: [queue.name], tenant: queue.tenant,
          flags: {partition: partitions > 1 && open.partition, from: open.address, limit: 1, json: true}}}/>
      </MessageDetail>}
    </div>;
  }}</Loaded>;
}
