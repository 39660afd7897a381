/** The place in the page: `#/sagas/order.fulfil?state=stuck`. Browsers rewrite `..` only in a path, not here. */
export interface Fragment {
  path: string[];
  query: Record<string, string | undefined>;
}

export type FragmentQuery = Record<string, string | number | boolean | null | undefined>;

export function href(path: readonly (string | number)[], query: FragmentQuery = {}): string {
  const pairs = Object.entries(query)
    .filter(([, value]) => value != null)
    .map(([name, value]) => `${encode(name)}=${encode(String(value))}`);
  const segments = path.map((segment) => encode(String(segment)));
  return `#/${segments.join('/')}${pairs.length ? '?' : ''}${pairs.join('&')}`;
}

export function parseFragment(hash: string): Fragment {
  const text = hash.replace(/^#(?=pass=)/, '#?').replace(/^#?\/?/, '');
  const [path, query] = cut(text, '?');
  const pairs = query
    .split('&')
    .filter(Boolean)
    .map((pair) => cut(pair, '=').map(decode));
  return { path: path ? path.split('/').map(decode) : [], query: Object.fromEntries(pairs) };
}

function cut(text: string, separator: string): [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + 1)];
}

function encode(text: string): string {
  return encodeURIComponent(text.replace(/\p{Cs}/gu, '\ufffd'));
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    // A `%` that was typed by hand.
    return text;
  }
}
