import {useEffect, useState} from 'preact/hooks';

import type {Problem} from '../api';
import {refreshAll} from '../poll';
import {token} from '../settings';
import {Hint, Prose} from '../ui/parts';

export function SignIn({problem}: {problem: Problem}) {
  const [text, setText] = useState('');
  useEffect(() => document.getElementById('token')?.focus(), []);
  const secret = text.trim();
  const valid = /^[!-~]{0,16384}$/.test(secret); // A header can carry nothing else.
  const expired = problem.name === 'TOKEN_EXPIRED';
  return <div class="say">
    <h1>{expired ? 'Your token has expired. Paste a new one.' : 'This fleet needs a token.'}</h1>
    <form class="ask" onSubmit={e => {
      e.preventDefault();
      if (!valid) return;
      if (secret === token.value) refreshAll();
      else token.set(secret);
    }}>
      <label>Token <input id="token" type="password" size={40} required autocomplete="off" value={text}
        onInput={e => setText(e.currentTarget.value)}/></label>
      <button class="main">Sign in</button>
    </form>
    {!valid && <p class="problem" role="alert">Token: paste one word of at most 16,384 ASCII characters.</p>}
    {token.value && <p class="problem" role="alert">This was refused: <Prose text={problem.text}/></p>}
    <Hint>
      The token stays in this tab until you close the tab or sign out. An operator creates tokens
      with <code>tierq token create TENANT --role admin</code>. A JWT works too, if the hosts trust its issuer.
    </Hint>
  </div>;
}
