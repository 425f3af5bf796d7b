import {useState} from 'preact/hooks';

import {type FoundMessage, MessageState} from '../../gen/tierq/v1/message_pb';
import {actOnMessages, type Verb} from '../actions/message';
import {api, of, type QueueRef} from '../api';
import {may, useFleet} from '../fleet';
import {num, plural} from '../format';
import {current, usePoll} from '../poll';
import {queueHref} from '../route';
import {type Place, type Run, type Search, states, useSearch} from '../search';
import {Act} from '../ui/dialog';
import {addressColumn, Bytes, MessageDetail, messageId} from '../ui/message';
import {Command, Hint, ProblemText, QueueLink, Time, UserText} from '../ui/parts';
import {selectColumn, useSelection} from '../ui/select';
import {Pager, Table, useCursors} from '../ui/table';

export const messagesOnAPage = 15;

function Status({run: {running, problem, progress, searched, next, found}, stop}: {run: Run; stop: () => void}) {
  const end = running ? '…' : !next ? ', to the end.' : found.length < messagesOnAPage ? '. Next goes on.' : '.';
  return <div class="searching">
    <p role="status" class="hint">{plural(searched, 'message')} searched{end}</p>
    {running && <>
      <progress value={progress} aria-label="Searched"/>
      <button type="button" class="plain" onClick={stop}>Stop</button>
    </>}
    {problem && <p class="problem" role="alert">The search has failed: <ProblemText problem={problem}/></p>}
  </div>;
}

/** A search reads one queue, and so misses the letters that have moved to a dead-letter queue. */
function MovedLetters({queue, group}: {queue: QueueRef; group: string}) {
  const request = {queue: queue.name, group, limit: 1};
  const moved = current(usePoll(request, o => api.redrives.listMovedLetters(request, of(queue, o)), {version: group}));
  if (!moved || moved.deadLetters.length === 0 && moved.nextAddress === 0n) return null;
  return <Hint>
    The search leaves out the letters that have moved to <QueueLink queue={{...queue, name: moved.deadLetterQueue}}/>.
    List, redrive or remove them under <a href={queueHref(queue, 'dead', {group})}>Dead letters of {group}</a>.
  </Hint>;
}

const buttons: [Verb, string, string?][] = [['retry', 'Retry now'], ['bury', 'Bury'], ['remove', 'Remove', 'danger']];

const rowOf = ({message, ...standing}: FoundMessage) => message ? {...standing, ...message} : [];

export function Found({queue, partitions, search}: {queue: QueueRef; partitions: number; search: Search}) {
  const {group, flags} = search;
  const acts = may(useFleet(), 'admin', queue) && group !== '';
  const cursors = useCursors<Place>();
  const [version, setVersion] = useState(0);
  const [openId, setOpen] = useState('');
  const [run, stop] = useSearch(queue, search, cursors.at, messagesOnAPage, version);
  const rows = run.found.flatMap(rowOf);
  const selection = useSelection(rows);
  const open = rows.find(m => messageId(m) === openId) ?? rows[0];
  const address = addressColumn(open, setOpen, partitions);
  const named = selection.ticked.length > 0 ? selection.ticked : undefined;
  // An act on all of these states would be refused, or would change nothing.
  const all = !['ready', 'blocked', 'finished'].includes(String(flags.state));
  const after = () => {
    selection.clear();
    setVersion(old => old + 1);
  };
  const next = run.running ? undefined : run.next;
  return <>
    <Status run={run} stop={stop}/>
    {flags.state === 'dead' && <MovedLetters queue={queue} group={group}/>}
    <div class="cols messages">
      <div>
        <Table label="Messages" class="picks" rows={rows} id={messageId} selected={open}
          empty={run.running || run.next ? 'No match so far.' : 'No stored message matches.'} columns={[
            acts ? selectColumn(selection, address) : address,
            {title: 'Published', class: 'whole minor', cell: m => <Time at={m.publishedUnixMs}/>},
            group !== '' && {title: 'State', class: 'whole', cell: m => states.get(m.state)},
            {title: 'Key', class: 'clip minor', cell: m => <Bytes data={m.key}/>},
            {title: 'Body', class: 'clip body', cell: m => <Bytes data={m.body}/>},
          ]}/>
        <Pager back={cursors.back} next={next && (() => cursors.go(next))}/>
        {acts && open && (named || all ? <div class="acts" role="group" aria-label="Acts">
          <span>{named ? `${num(named.length)} selected` : 'All matches'}:</span>
          {buttons.map(([verb, name, kind]) =>
            <Act kind={kind} action={() => actOnMessages(verb, {...search, queue, named}, after)}>{name}</Act>)}
        </div> : <Hint>Select messages to retry, bury or remove them.</Hint>)}
        <Command cli={{verb: 'browse', args: [queue.name], tenant: queue.tenant,
          flags: {group: group !== '' && group, ...flags}}}/>
      </div>
      {open && <MessageDetail message={open} facts={[
        ['State', open.state !== MessageState.UNSPECIFIED && `${states.get(open.state) ?? ''} in ${group}`],
        ['Held by', open.consumer && <UserText text={open.consumer}/>],
        ['Failures', open.attempts > 0 && num(open.attempts)],
        ['Reason', open.reason && <UserText text={open.reason}/>],
        ['Next attempt', open.notBeforeUnixMs > 0 && <Time at={open.notBeforeUnixMs}/>],
        ['Due', open.visibleUnixMs > 0 && <Time at={open.visibleUnixMs}/>],
        ['Expires', open.expiresUnixMs > 0 && <Time at={open.expiresUnixMs}/>],
      ]}/>}
    </div>
  </>;
}
