/** Values that the browser keeps for this page. Several applications may share an origin, so names have its path. */
type Place = 'sessionStorage' | 'localStorage';

function key(name: string): string {
  return `catga:${new URL('.', location.href).pathname}:${name}`;
}

export function stored(place: Place, name: string): string | undefined {
  try {
    return window[place].getItem(key(name)) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Calls `listener` when another tab changes a value of `localStorage`. */
export function onStored(name: string, listener: () => void): void {
  addEventListener('storage', (event) => {
    if (event.key === key(name) && event.newValue !== null) listener();
  });
}

export function store(place: Place, name: string, value: string | undefined): void {
  try {
    if (value === undefined) window[place].removeItem(key(name));
    else window[place].setItem(key(name), value);
  } catch {
    // The browser forbids storage, so the value lasts only as long as the page.
  }
}
