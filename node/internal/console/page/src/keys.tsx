import {useLayoutEffect} from 'preact/hooks';

import {href} from './route';
import {toggleZone} from './settings';
import {toggleTheme} from './theme';
import {CloseButton, dialog, Dialog} from './ui/dialog';
import {Facts} from './ui/parts';

/** The screens by the key that follows g. */
const places = new Map([
  ['o', ''], ['q', 'queues'], ['d', 'dead'], ['l', 'delayed'], ['h', 'hosts'], ['e', 'events'], ['a', 'access'],
  ['t', 'trail'],
]);

function Help() {
  const keys = [
    ['/', 'find a queue'], ...[...places].map(([key, path]) => [`g ${key}`, path || 'overview']),
    ['↓ ↑', 'move in a table'], ['← →', 'read a plot'], ['t', 'light or dark'], ['z', 'UTC or your zone'],
    ['Esc', 'close'],
  ];
  return <Dialog title="Keys">
    <Facts facts={keys.map(([key, text]) => [<kbd>{key}</kbd>, text])}/>
    <div class="acts"><CloseButton>Close</CloseButton></div>
  </Dialog>;
}

const singles = new Map([
  ['/', () => (document.getElementById('find') ?? document.getElementById('jump'))?.focus()],
  ['?', () => dialog.set(<Help/>)],
  ['t', toggleTheme],
  ['z', toggleZone],
]);

export function useKeys(): void {
  useLayoutEffect(() => {
    let before = '';
    const press = (e: KeyboardEvent) => {
      const typing = e.target instanceof Element && e.target.closest('input, select, textarea');
      if (e.ctrlKey || e.metaKey || e.altKey || typing || document.querySelector('dialog[open]')) return;
      const place = before === 'g' ? places.get(e.key) : undefined;
      before = e.key;
      if (place !== undefined) {
        location.hash = href(place);
      } else if (singles.has(e.key)) {
        e.preventDefault();
        singles.get(e.key)?.();
      }
    };
    addEventListener('keydown', press);
    return () => removeEventListener('keydown', press);
  }, []);
}
