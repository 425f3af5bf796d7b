import type {ComponentChildren} from 'preact';
import {useState} from 'preact/hooks';

import type {DeadLetter, Group} from '../../gen/tierq/v1/tierq_pb';
import {inFleet, purgeDead, purgeTicked, redriveTicked, type Selection} from '../actions/dead';
import {api, of} from '../api';
import {may, useFleet} from '../fleet';
import {num} from '../format';
import {usePoll} from '../poll';
import {Act} from '../ui/dialog';
import {addressColumn, Bytes, MessageDetail, messageId} from '../ui/message';
import {Loaded, QueueLink, Section, Time, Unit, UserText} from '../ui/parts';
import {selectColumn, useSelection} from '../ui/select';
import {Pager, Table, useCursors} from '../ui/table';
import {messagesOnAPage, type Place, turn} from './browse';

export const Reason = ({text}: {text: string}) => text ? <UserText text={text}/> : <Unit>without a reason</Unit>;

/** No figure of a group tells when others take letters from its dead-letter queue, so the clock repeats the read. */
export const movedPoll = {keep: true, everyMs: 10_000, timeoutMs: 15_000};

interface Props {
  selection: Selection;
  group: Group;
  /** Changes whenever a letter comes or goes. */
  version: string;
}

function Page({selection, group, letters, moved, children}: Omit<Props, 'version'> & {
  letters: DeadLetter[]; moved: boolean; children: ComponentChildren;
}) {
  const admin = may(useFleet(), 'admin', selection.queue);
  const [openId, setOpen] = useState('');
  const rows = useSelection(letters);
  const open = letters.find(m => messageId(m) === openId) ?? letters[0];
  const address = addressColumn(open, setOpen, group.partitions.length);
  // The facts already say what the headers of a moved letter do.
  const own = open?.headers.filter(h => !moved || !/^tierq-(dead|first)-/.test(h.name)) ?? [];
  const ticked = {letters: rows.ticked, moved, done: rows.clear};
  return <div class="cols even">
    <div>
      <Table label={moved ? 'Moved letters' : 'Dead letters'} class="picks" rows={letters} id={messageId}
        selected={open} empty="None is on this page." columns={[
          admin ? selectColumn(rows, address) : address,
          {title: 'Died', class: 'whole', cell: m => <Time at={m.deadUnixMs}/>},
          {title: 'Body', class: 'clip body', cell: m => <Bytes data={m.body}/>},
        ]}/>
      {rows.ticked.length > 0 && <div class="acts ticked">
        <span>{num(rows.ticked.length)} selected</span>
        <Act kind="main" action={() => redriveTicked(selection, ticked)}>Send these again</Act>
        <Act kind="danger" action={() => purgeTicked(selection, ticked)}>Remove these</Act>
      </div>}
      {children}
    </div>
    {open && <MessageDetail message={{...open, headers: own}} facts={[
      ['Reason', <Reason text={open.reason}/>],
      ['Attempts', num(open.attempts)],
      ['First failure', open.firstFailureUnixMs > 0 && <Time at={open.firstFailureUnixMs}/>],
      ['To the dead-letter queue', !moved && open.exportState],
    ]}/>}
  </div>;
}

/** The letters that lie in the group itself. */
export function Letters({selection, group, version}: Props) {
  const {queue, reason} = selection;
  const cursors = useCursors<Place>();
  const request = {queue: queue.name, group: group.name, reasonPrefix: reason, ...cursors.at, limit: messagesOnAPage};
  const poll = usePoll(request, o => api.groups.listDeadLetters(request, of(queue, o)), {version});
  return <Section title="The dead letters"><Loaded poll={poll}>{page =>
    <Page selection={selection} group={group} letters={page.deadLetters} moved={false}>
      <Pager back={cursors.back} next={turn(cursors.go, page)}/>
    </Page>}
  </Loaded></Section>;
}

/** The letters that the group has in a dead-letter queue. */
export function MovedLetters({selection, group, version, from}: Props & {from: string}) {
  const {queue} = selection;
  const cursors = useCursors<Place>();
  const request = {...inFleet(selection), ...cursors.at, limit: messagesOnAPage};
  const poll = usePoll([request, version], o => api.redrives.listMovedLetters(request, of(queue, o)), movedPoll);
  const acts = may(useFleet(), 'admin', queue) &&
    <Act kind="plain" action={() => purgeDead(selection, from)}>Remove from there</Act>;
  return <Section title={<>In the dead-letter queue <QueueLink queue={{...queue, name: from}}/></>} acts={acts}>
    <Loaded poll={poll}>{page => <Page selection={selection} group={group} letters={page.deadLetters} moved>
      <Pager back={cursors.back} next={turn(cursors.go, page)}/>
    </Page>}</Loaded>
  </Section>;
}
