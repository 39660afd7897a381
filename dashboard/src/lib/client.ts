import { parseJson, stringifyJson } from './json';
import { Problem } from './problem';
import { t } from './text';

export { Problem };

type Value = string | number | boolean | null | undefined;
export type Query = Record<string, Value | readonly string[]>;

/** How long the page waits for an answer. A profile records for up to 30 s. */
const READ_WAIT = 10_000;
const CHANGE_WAIT = 60_000;

/** The pass that each request carries, and what happens when a node rejects it. */
export const credential: { pass?: string; onRejected?: (problem: Problem) => void } = {};

/** The address of the node as the browser sees it, with any prefix of a proxy. */
export function base(): URL {
  return new URL('../../', location.href);
}

/** Encodes the values in a path. */
export function path(texts: TemplateStringsArray, ...values: (string | number)[]): string {
  const encoded = values.map((value) => {
    // A browser resolves these even if they are encoded, and would ask another route.
    if (/^\.{0,2}$/.test(String(value)))
      throw new Problem(0, 'page', t('ui.badSegment', { value }));
    return encodeURIComponent(value);
  });
  return String.raw({ raw: texts }, ...encoded);
}

export function get<T>(path: string, query: Query = {}): Promise<T> {
  return request('GET', path, query);
}

/** Reads a large JSON document as the node has written it. */
export function getFile(path: string, query: Query): Promise<string> {
  return request('GET', path, query, undefined, { isFile: true });
}

/** Revokes a pass, which need not be that of this tab. */
export function revoke(pass: string): Promise<void> {
  return request('POST', '/cluster/logout', {}, undefined, { pass });
}

/** Sends a change once. If its answer is lost, the `Problem` says that the outcome is unknown. */
export function change<T = void>(
  method: 'POST' | 'PUT' | 'DELETE',
  path: string,
  query: Query = {},
  body?: unknown,
): Promise<T> {
  return request(method, path, query, body);
}

async function request<T>(
  method: string,
  path: string,
  query: Query,
  body?: unknown,
  { isFile = false, pass = credential.pass } = {},
): Promise<T> {
  const url = new URL(`.${path}`, base());
  url.search = Object.entries(query)
    .flatMap(([name, values]) =>
      [values ?? []].flat().map((value) => `${name}=${encodeURIComponent(value)}`),
    )
    .join('&');
  const isChange = method !== 'GET';
  const headers: Record<string, string> = { Accept: 'application/json' };
  if (pass) headers['Catga-Pass'] = pass;
  if (body !== undefined) headers['Content-Type'] = 'application/json';
  let response, text;
  try {
    response = await fetch(url, {
      method,
      headers,
      body: body === undefined ? undefined : stringifyJson(body),
      cache: 'no-store',
      // A redirect would take the pass elsewhere.
      redirect: 'manual',
      signal: AbortSignal.timeout(isChange || isFile ? CHANGE_WAIT : READ_WAIT),
    });
    text = await response.text();
  } catch {
    throw new Problem(0, 'unreachable', t('ui.unreachable'), isChange);
  }
  const isJson = response.headers.get('Content-Type')?.includes('json');
  if (response.ok && isJson) return (isFile ? text : parseJson(text)) as T;
  if (response.ok && isChange && !text) return undefined as T;
  const problem = problemOf(response.status, isJson ? text : '', path, isChange);
  // The 401 of a proxy says nothing about the pass.
  const isRejected = response.status === 401 && problem.code.startsWith('pass-');
  if (isRejected && pass === credential.pass) credential.onRejected?.(problem);
  throw problem;
}

function problemOf(status: number, json: string, path: string, isChange: boolean): Problem {
  let body: { code?: unknown; detail?: unknown; outcome?: unknown } | null = null;
  try {
    body = JSON.parse(json);
  } catch {
    // A proxy, or a route of the program, has answered.
  }
  if (typeof body?.code === 'string' && typeof body.detail === 'string') {
    return new Problem(status, body.code, body.detail, isChange && body.outcome === 'unknown');
  }
  if (status >= 500)
    return new Problem(status, 'unreachable', t('ui.proxyFailed', { status }), isChange);
  if (status === 0) return new Problem(status, 'hidden', t('ui.redirected', { path }), isChange);
  return new Problem(status, 'hidden', t('ui.hidden', { path, status }), isChange && status < 400);
}
