import {useState} from 'preact/hooks';

import {problemOf} from '../api';
import {useFleet} from '../fleet';
import {type Search, searchOf, states, type Typed} from '../search';

/** Takes the user from the top of a queue's screen to the form. */
export function FindButton() {
  const focus = () => {
    document.querySelector('form.search')?.scrollIntoView();
    document.querySelector<HTMLElement>('form.search input')?.focus();
  };
  return <button type="button" onClick={focus}>Find a message</button>;
}

interface Props {
  groups: string[];
  active: boolean;
  /** Gets nothing when the user ends the search. */
  go: (search?: Search) => void;
}

export function SearchForm({groups, active, go}: Props) {
  const now = useFleet().nowUnixMs;
  const [changes, setChanges] = useState<Partial<Typed>>({});
  const [problem, setProblem] = useState('');
  const blank = {text: '', key: '', header: '', since: '', until: '', group: groups[0] ?? '', state: '', reason: ''};
  const typed = {...blank, ...changes};
  const bound = (name: keyof Typed) => ({
    name: `search-${name}`, value: typed[name], autocomplete: 'off',
    onInput: ({currentTarget: {value}}: {currentTarget: {value: string}}) =>
      setChanges(old => ({...old, [name]: value})),
  });
  const input = (name: keyof Typed, label: string, placeholder = '', disabled = false) => <label class="field">
    <span>{label}</span>
    <input {...bound(name)} placeholder={placeholder} disabled={disabled} spellcheck={false} autocapitalize="off"/>
  </label>;
  const submit = (e: Event) => {
    e.preventDefault();
    try {
      go(searchOf(typed, now));
      setProblem('');
    } catch (error) {
      setProblem(problemOf(error).text);
    }
  };
  const clear = () => {
    setChanges({});
    setProblem('');
    go();
  };
  return <form class="search" role="search" aria-label="Messages" onSubmit={submit}>
    {input('text', 'Text in the body')}
    {input('key', 'Key')}
    {input('header', 'Header', 'name=value')}
    {input('since', 'Since', 'such as 2h')}
    {input('until', 'Until', 'such as 30m')}
    {groups.length > 0 && <>
      <label class="field"><span>In the group</span><select {...bound('group')}>
        {groups.map(name => <option>{name}</option>)}<option value="">no group</option>
      </select></label>
      <label class="field"><span>State</span><select {...bound('state')} disabled={!typed.group}>
        <option value="">any</option>{[...states.values()].map(word => <option>{word}</option>)}
      </select></label>
      {input('reason', 'Reason begins', '', !typed.group)}
    </>}
    <div class="go">
      <button class="main">Search</button>
      {active && <button type="button" onClick={clear}>Clear</button>}
    </div>
    {problem && <p class="problem" role="alert">{problem}</p>}
  </form>;
}
