import {kept, Store} from './store';

/** The token lasts as long as the tab. No cookie is used, so no other site can make a call with the token. */
export const token = kept('sessionStorage', 'tierq.token');

/** 'local', or empty for UTC. */
export const zone = kept('localStorage', 'tierq.zone');

export function toggleZone(): void {
  zone.set(zone.value ? '' : 'local');
}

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
