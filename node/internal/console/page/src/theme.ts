import {kept, Store} from './store';

const chosenTheme = kept('localStorage', 'tierq.theme');
const systemIsDark = matchMedia('(prefers-color-scheme: dark)');

/** 'light' or 'dark': the user's choice, or else the system's. */
export const theme = new Store('');

function applyTheme(): void {
  const name = chosenTheme.value || (systemIsDark.matches ? 'dark' : 'light');
  document.documentElement.dataset.theme = name;
  theme.set(name);
}
applyTheme();
chosenTheme.watch(applyTheme);
systemIsDark.addEventListener('change', applyTheme);

export function toggleTheme(): void {
  chosenTheme.set(theme.value === 'dark' ? 'light' : 'dark');
}
