import type { TextKey, View } from '../lib';

const modules = import.meta.glob<View>('../views/*/view.ts', { eager: true, import: 'default' });

export function viewOf(name: string): View | undefined {
  return modules[`../views/${name}/view.ts`];
}

export const HOME = 'overview';

/** The navigation: each view with the key that opens it after `g`. */
export const GROUPS: { title?: TextKey; keys: Record<string, string> }[] = [
  { keys: { overview: 'o', sagas: 's', deliveries: 'd', cluster: 'c' } },
  { title: 'shell.investigate', keys: { history: 'h', debugger: 'b', performance: 'p' } },
  { title: 'shell.build', keys: { catalog: 'a', designer: 'e' } },
];

export function entriesOf(
  keys: Record<string, string>,
): { name: string; key: string; view: View }[] {
  return Object.entries(keys).flatMap(([name, key]) => {
    const view = viewOf(name);
    return view ? [{ name, key, view }] : [];
  });
}
