// The small parts that all screens use.
import type {ComponentChildren} from 'preact';
import {useState} from 'preact/hooks';

import {defaultTenant, type Problem, type QueueRef} from '../api';
import {type Cli, commandLine} from '../cli';
import {isSilent, may, useFleet} from '../fleet';
import {when} from '../format';
import type {Polled} from '../poll';
import {changed, queueHref, replace} from '../route';
import {visible} from '../text';

interface Children {
  children?: ComponentChildren;
}

export function Section({title, acts, children}: Children & {title: ComponentChildren; acts?: ComponentChildren}) {
  return <section><div class="heading"><h2>{title}</h2>{acts}</div>{children}</section>;
}

interface Tab {
  title: string;
  href: string;
  current: boolean;
  count?: string;
  /** A count above 0 means trouble. */
  alarm?: boolean;
}

export function Tabs({label, tabs, class: name}: {label: string; tabs: Tab[]; class: string}) {
  return <nav class={name} aria-label={label}>{tabs.map(({title, href, current, count, alarm}) =>
    <a key={title} href={href} aria-current={current || undefined}>
      {title}{count && <span class={alarm && /[1-9]/.test(count) ? 'unit alarm' : 'unit'}> {count}</span>}
    </a>)}
  </nav>;
}

/** Filters a list while the user types, by the parameter `find` of the address. */
export function NameFilter({label, value, placeholder = 'Part of a name'}: {
  label: string; value: string; placeholder?: string;
}) {
  return <input id="find" type="search" value={value} placeholder={placeholder} aria-label={label} maxLength={255}
    autocomplete="off" spellcheck={false} onInput={e => replace(changed({find: e.currentTarget.value, page: ''}))}/>;
}

export const Hint = ({children}: Children) => <p class="hint">{children}</p>;
export const Unit = ({children}: Children) => <span class="unit"> {children}</span>;
export const Bad = ({children}: Children) => <span class="tone bad">{children}</span>;
export const Warn = ({children}: Children) => <span class="tone warn">{children}</span>;

/** Stands for a figure that no host has reported. */
export const Unknown = () => <span class="unit unknown">not known</span>;

/** Text that a user has written. Its direction does not reach the text around it. */
export const UserText = ({text}: {text: string}) => <bdi>{visible(text)}</bdi>;

/** Links "RB-15 of the runbook", and the bare names of these entries. */
function linked(text: string, entries: string[]): ComponentChildren {
  return text.split(/\b(RB-\d+(?: of the runbook)?)/).map((part, i) => {
    const [entry = '', more] = part.split(' ');
    const isLink = i % 2 === 1 && (more !== undefined || entries.includes(entry));
    return isLink ? <a href={`runbook.html#${entry.toLowerCase()}`}>{part}</a> : part;
  });
}

/** A host's text, in which commands stand in backquotes. */
export function Prose({text, runbook = []}: {text: string; runbook?: string[]}) {
  return <>{visible(text).split(/`([^`]+)`/).map((part, i) => i % 2 ? <code>{part}</code> : linked(part, runbook))}</>;
}

export function Time({at}: {at: bigint}) {
  return <time>{when(at, useFleet().nowUnixMs)}</time>;
}

export function HostName({id}: {id: bigint}) {
  return isSilent(useFleet(), id) ? <Warn>host {id} silent</Warn> : <span class="whole">host {id}</span>;
}

/** An operator sees the queues of all tenants, and so needs the tenant beside the name. */
export function QueueName({queue}: {queue: QueueRef}) {
  const foreign = may(useFleet(), 'operator') && queue.tenant !== defaultTenant;
  return <>{foreign && <span class="tenant">{visible(queue.tenant)}/</span>}{visible(queue.name)}</>;
}

export function QueueLink({queue}: {queue: QueueRef}) {
  return <a href={queueHref(queue)}><QueueName queue={queue}/></a>;
}

export function ProblemText({problem}: {problem: Problem}) {
  return <><Prose text={problem.text}/>{problem.name && <Unit>({problem.name})</Unit>}</>;
}

/** Shows an answer only while it is fresh. An old answer stays mounted, so that the user's input outlasts a failure. */
export function Loaded<T>({poll, children}: {poll: Polled<T>; children: (data: T) => ComponentChildren}) {
  return <>
    {poll.problem && <p class="problem" role="alert">This cannot be read now: <ProblemText problem={poll.problem}/></p>}
    {!poll.fresh && !poll.problem && <p class="hint loading">Loading…</p>}
    {poll.data !== undefined && <div hidden={!poll.fresh}>{children(poll.data)}</div>}
  </>;
}

/** A line of text with a button that copies it. A flag is kept whole, because a line would break after its dashes. */
export function Copyable({text, what, prompt}: {text: string; what: string; prompt?: boolean}) {
  const [done, setDone] = useState({text: '', word: ''});
  const copy = async (code: Element | null) => {
    try {
      await navigator.clipboard.writeText(text);
      setDone({text, word: 'Copied'});
    } catch { // Browsers keep the clipboard from pages without TLS.
      if (code) getSelection()?.selectAllChildren(code);
      setDone({text, word: 'Selected'});
    }
  };
  return <div class={prompt ? 'copyable command' : 'copyable'}>
    {prompt && <span class="prompt" aria-hidden="true">$</span>}
    <code>{text.split(/( )/).map(word => word.startsWith('-') && word.length < 32 ? <b>{word}</b> : word)}</code>
    <button type="button" class="copy" title={`Copy the ${what}`}
      onClick={e => void copy(e.currentTarget.previousElementSibling)}>
      {done.text === text ? done.word : 'Copy'}
    </button>
  </div>;
}

/** The command that does what the page does. */
export function Command({cli}: {cli: Cli}) {
  return <Copyable text={commandLine(cli, useFleet().caller?.tenant)} what="command" prompt/>;
}

export function Meter({used, limit, label}: {used: number; limit: number; label: string}) {
  return <progress class={used >= 0.9 * limit ? 'meter high' : 'meter'} value={used} max={limit} aria-label={label}/>;
}

export function Facts({facts}: {facts: [ComponentChildren, ComponentChildren][]}) {
  return <dl class="facts">{facts.map(([name, value]) => value ? <><dt>{name}</dt><dd>{value}</dd></> : null)}</dl>;
}

export function joined(items: ComponentChildren[]): ComponentChildren {
  return items.map((item, i) => <>{i > 0 && ', '}{item}</>);
}
