import type {ComponentChildren} from 'preact';
import {useState} from 'preact/hooks';

import type {DeadLetter, Group} from '../../gen/tierq/v1/tierq_pb';
import {inFleet, purgeDead, purgeTicked, redriveTicked, type Selection} from '../actions/dead';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num} from '../format';
import {movedBy} from '../lists';
import {current, usePoll} from '../poll';
import {messagesOnAPage, type Place, turn} from '../search';
import {Act} from '../ui/dialog';
import {
  addressColumn, bodyColumn, errorColumn, jobFact, kindColumn, MessageDetail, messageId, ownHeaders,
} from '../ui/message';
import {Hint, Loaded, ProblemText, QueueLink, Section, Time, Unit, UserText} from '../ui/parts';
import {selectColumn, useSelection} from '../ui/select';
import {Pager, Table, useCursors} from '../ui/table';
import {useRedrives} from './redrive';

export const Reason = ({text}: {text: string}) => text ? <UserText text={text}/> : <Unit>no error text</Unit>;

/** No count of a group tells when others empty its dead-letter queue, so the clock repeats the read. */
const movedPoll = {keep: true, everyMs: 10_000, timeoutMs: 15_000};

/** Counts the dead letters that a group has in its dead-letter queue. `closely` also follows moves and redrives. */
export function useMoved(queue: QueueRef, group: Group | undefined, closely: boolean) {
  const named = group && (closely || movedBy(group) > 0) ? group.config?.deadLetterQueue ?? '' : '';
  const forbidden = !may(useFleet(), 'consume', {...queue, name: named}) && named !== '';
  const from = forbidden ? '' : named;
  const tasks = useRedrives(queue, closely ? group?.name : undefined);
  const version = closely ? [group?.exported, ...tasks.flatMap(t => [t.id, t.state, t.redriven])].join() : '';
  const request = {queue: queue.name, group: group?.name, count: true};
  const poll = usePoll([request, from, from && version],
    async o => from ? await api.redrives.listMovedLetters(request, of(queue, o)) : undefined, movedPoll);
  const counted = current(poll);
  const partial = counted ? counted.nextAddress > 0 : named !== '' && group !== undefined && movedBy(group) > 0;
  // By the last answer, so that the list keeps its selection while the tab is hidden.
  const some = poll.data !== undefined && (poll.data.matched > 0 || poll.data.nextAddress > 0);
  return {from, forbidden, tasks, version, counted, some, partial, problem: poll.problem};
}

export type Moved = ReturnType<typeof useMoved>;

export function MovedProblems({moved: {forbidden, from, problem}}: {moved: Moved}) {
  return <>
    {forbidden && <Hint>Messages in the dead-letter queue are left out: your token needs the role consume there.</Hint>}
    {problem && <p class="problem" role="alert">
      The dead-letter queue {from} cannot be read now: <ProblemText problem={problem}/>
    </p>}
  </>;
}

interface Props {
  selection: Selection;
  group: Group;
  /** Changes whenever a dead letter comes or goes. */
  version: string;
}

function Detail({queue, letter: m, moved}: {queue: QueueRef; letter: DeadLetter; moved: boolean}) {
  // The facts already say what the headers of a moved dead letter do.
  const headers = moved ? ownHeaders(m) : m.headers;
  return <MessageDetail queue={queue} message={{...m, headers}} facts={[
    jobFact(queue, m),
    ['Last error', <Reason text={m.reason}/>],
    ['Failed attempts', num(m.attempts)],
    ['First failure', m.firstFailureUnixMs > 0 && <Time at={m.firstFailureUnixMs}/>],
    ['Move to the dead-letter queue', !moved && m.exportState],
  ]}/>;
}

function Page({selection, group, letters, moved, children}: Omit<Props, 'version'> & {
  letters: DeadLetter[]; moved: boolean; children: ComponentChildren;
}) {
  const admin = may(useFleet(), 'admin', selection.queue);
  const [openId, setOpen] = useState('');
  const rows = useSelection(letters);
  const open = letters.find(m => messageId(m) === openId);
  const address = addressColumn(open, id => setOpen(id === openId ? '' : id), group.partitions.length);
  const actions = (some: DeadLetter[], kind: string) => {
    const ticked = {letters: some, moved, done: rows.clear};
    return <>
      <Act kind={kind} action={() => redriveTicked(selection, ticked)}>Redrive</Act>
      <Act kind={`${kind} danger`} action={() => purgeTicked(selection, ticked)}>Remove</Act>
    </>;
  };
  return <>
    <Table label={moved ? 'Moved dead letters' : 'Dead letters'} class="picks jobs" rows={letters} id={messageId}
      selected={open} detail={m => <Detail queue={selection.queue} letter={m} moved={moved}/>}
      empty="This page has no dead letter." columns={[
        admin ? selectColumn(rows, address) : address,
        kindColumn(letters),
        {title: 'Attempts', class: 'whole attempts', cell: m => num(m.attempts)},
        errorColumn(letters),
        {title: 'Failed at', class: 'whole minor', cell: m => <Time at={m.deadUnixMs}/>},
        bodyColumn,
        admin && {title: 'Actions', class: 'n actions', cell: m => actions([m], 'plain')},
      ]}/>
    <div class="below">
      {rows.ticked.length > 0 &&
        <div class="acts ticked"><span>{num(rows.ticked.length)} selected:</span>{actions(rows.ticked, '')}</div>}
      {children}
    </div>
  </>;
}

/** The dead letters that the group itself stores. */
export function Letters({selection, group, version}: Props) {
  const {queue, reason} = selection;
  const cursors = useCursors<Place>();
  const request = {queue: queue.name, group: group.name, reasonPrefix: reason, ...cursors.at, limit: messagesOnAPage};
  const poll = usePoll(request, o => api.groups.listDeadLetters(request, of(queue, o)), {version});
  return <Section title="Dead letters"><Loaded poll={poll}>{page =>
    <Page selection={selection} group={group} letters={page.deadLetters} moved={false}>
      <Pager back={cursors.back} next={turn(cursors.go, page)}/>
    </Page>}
  </Loaded></Section>;
}

/** The dead letters that the group has in a dead-letter queue. */
export function MovedLetters({selection, group, version, from}: Props & {from: string}) {
  const {queue} = selection;
  const cursors = useCursors<Place>();
  const request = {...inFleet(selection), ...cursors.at, limit: messagesOnAPage};
  const poll = usePoll([request, version], o => api.redrives.listMovedLetters(request, of(queue, o)), movedPoll);
  const acts = may(useFleet(), 'admin', queue) &&
    <Act kind="plain danger" action={() => purgeDead(selection, from)}>Remove all from there</Act>;
  return <Section title={<>In the dead-letter queue <QueueLink queue={{...queue, name: from}}/></>} acts={acts}>
    <Loaded poll={poll}>{page => <Page selection={selection} group={group} letters={page.deadLetters} moved>
      <Pager back={cursors.back} next={turn(cursors.go, page)}/>
    </Page>}</Loaded>
  </Section>;
}
