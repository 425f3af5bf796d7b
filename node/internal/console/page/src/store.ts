import {useLayoutEffect, useState} from 'preact/hooks';

/** A value outside the components, which components can watch. */
export class Store<T> {
  private readonly watchers = new Set<(value: T) => void>();

  constructor(private current: T) {}

  get value(): T {
    return this.current;
  }

  set(value: T): void {
    this.current = value;
    for (const watcher of [...this.watchers]) watcher(value);
  }

  /** Returns the function that ends the watch. */
  watch(watcher: (value: T) => void): () => void {
    this.watchers.add(watcher);
    return () => this.watchers.delete(watcher);
  }
}

export function useStore<T>(store: Store<T>): T {
  const [, redraw] = useState({});
  useLayoutEffect(() => store.watch(() => redraw({})), [store]);
  return store.value;
}

/** A Store that the browser keeps. The empty text removes the entry. */
export function kept(storage: 'localStorage' | 'sessionStorage', key: string): Store<string> {
  const store = new Store('');
  try {
    const area = window[storage];
    store.set(area.getItem(key) ?? '');
    store.watch(value => {
      if (value) area.setItem(key, value);
      else area.removeItem(key);
    });
  } catch {
    // The browser forbids storage, so the value lasts until the page is left.
  }
  return store;
}
