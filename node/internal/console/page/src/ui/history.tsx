import {useMemo} from 'preact/hooks';

import type {GetHistoryResponse} from '../../gen/tierq/v1/monitor_pb';
import {api, of, type QueueRef} from '../api';
import {sentence} from '../format';
import {usePoll} from '../poll';
import {Hint, Loaded, Prose, Section} from './parts';
import {type Line, Plot} from './plot';

function plotsOf(h: GetHistoryResponse): {title: string; unit: string; times: number[]; lines: Line[]}[] {
  const times = h.waiting.map((_, i) => Number(h.firstUnixMs) + i * h.stepMs);
  const [unit, seconds] = ([['hours', 3600], ['minutes', 60]] as const)
    .find(([, size]) => Math.max(...h.oldestAgeSeconds) >= 3 * size) ?? ['seconds', 1];
  return [
    {title: 'Messages', unit: 'per s', times, lines: [
      {name: 'in', values: h.inPerSecond, color: 'soft'},
      {name: 'acked', values: h.outPerSecond, color: 'accent'},
      {name: 'retried', values: h.againPerSecond, color: 'bad'},
    ]},
    {title: 'Backlog', unit: 'messages', times, lines: [{name: '', values: h.waiting, color: 'accent'}]},
    {title: 'Oldest message', unit, times,
      lines: [{name: '', values: h.oldestAgeSeconds.map(s => s / seconds), color: 'accent'}]},
  ];
}

function Plots({history}: {history: GetHistoryResponse}) {
  const plots = useMemo(() => plotsOf(history), [history]);
  if (history.notKept) return <Hint><Prose text={sentence(history.notKept)}/></Hint>;
  if (history.waiting.length < 2) return <Hint>The host has too few samples yet. The charts begin within 20 s.</Hint>;
  return <div class="plots">{plots.map(plot => <Plot {...plot}/>)}</div>;
}

/** The plots of a queue, or without a queue those of all queues that the token may see. */
export function History({queue}: {queue?: QueueRef}) {
  const poll = usePoll(queue, o => queue
    ? api.monitor.getHistory({queue: queue.name}, of(queue, o))
    : api.monitor.getHistory({allTenants: true}, o), {everyMs: 5000});
  return <Section title="Last hour"><Loaded poll={poll}>{history => <Plots history={history}/>}</Loaded></Section>;
}
