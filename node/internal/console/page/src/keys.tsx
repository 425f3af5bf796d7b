import {useLayoutEffect} from 'preact/hooks';

import {screenTitles} from './header';
import {href} from './route';
import {toggleZone} from './settings';
import {toggleTheme} from './theme';
import {CloseButton, dialog, Dialog} from './ui/dialog';
import {Facts} from './ui/parts';

/** The screens by the key that follows g. */
const places = new Map([
  ['o', ''], ['q', 'queues'], ['d', 'dead'], ['l', 'delayed'], ['s', 'schedules'], ['h', 'hosts'], ['e', 'events'],
  ['a', 'access'], ['t', 'trail'],
]);

function Help() {
  const keys = [
    ['/', 'Search'], ...[...places].map(([key, path]) => [`g ${key}`, screenTitles.get(path)]),
    ['↓ ↑', 'Move in a table'], ['← →', 'Read the values of a chart'], ['t', 'Light or dark theme'],
    ['z', 'UTC or your time zone'], ['Esc', 'Close a dialog'],
  ];
  return <Dialog title="Keyboard shortcuts">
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
