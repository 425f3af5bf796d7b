import {useLayoutEffect, useState} from 'preact/hooks';

import {refreshAll} from '../poll';
import {changed} from '../route';
import {type Typed, typedOf} from '../search';

/** `typed` is the search of the address. */
export function SearchForm({typed, grouped}: {typed: Typed; grouped: boolean}) {
  const [changes, setChanges] = useState<Partial<Typed>>({});
  const [unfolded, setUnfolded] = useState(false);
  const asked = JSON.stringify(typed);
  useLayoutEffect(() => setChanges({}), [asked]);
  const values = {...typed, ...changes};
  const filtered = Object.values({...values, text: ''}).some(Boolean);
  const bound = (name: keyof Typed) => ({
    name: `search-${name}`, value: values[name], autocomplete: 'off', spellcheck: false,
    onInput: ({currentTarget: {value}}: {currentTarget: {value: string}}) => {
      setChanges(old => ({...old, [name]: value}));
      if (name !== 'text') setUnfolded(true);
    },
  });
  const input = (name: keyof Typed, label: string, placeholder = '') => <label class="field">
    <span>{label}</span><input {...bound(name)} placeholder={placeholder} autocapitalize="off"/>
  </label>;
  const go = (to: Typed) => {
    if (JSON.stringify(to) === asked) refreshAll();
    else location.hash = changed(to);
  };
  return <form class="finder" role="search" aria-label="Messages" onSubmit={e => {
    e.preventDefault();
    go(values);
  }}>
    <div class="ask">
      <input {...bound('text')} id="find" aria-label="Text in the body" placeholder="Text in the body"
        autocapitalize="off"/>
      <button>Search</button>
      {!filtered && <button type="button" class="plain" aria-expanded={unfolded} onClick={() => setUnfolded(!unfolded)}>
        {unfolded ? 'Fewer filters' : 'More filters'}
      </button>}
      {Object.values(typed).some(Boolean) &&
        <button type="button" class="plain" onClick={() => go(typedOf(new URLSearchParams()))}>Clear</button>}
    </div>
    {(unfolded || filtered) && <div class="search">
      {input('key', 'Key')}
      {input('header', 'Header', 'kind=welcome')}
      {input('since', 'Since', 'such as 2h')}
      {input('until', 'Until', 'such as 30m')}
      {grouped && input('reason', 'Error begins with')}
      {grouped && input('consumer', 'Leased by', 'consumer name')}
      {input('from', 'From address', '1042 or 3:1042')}
    </div>}
  </form>;
}
