import { href, type Fragment } from './fragment';

interface Member {
  name: string;
  endpoint?: string | null;
}

/**
 * Links to `place` at the other members. They carry the pass only if the page's `base` is its node's own
 * endpoint: behind a proxy, the endpoints may be names that mean something else to this browser.
 */
export function linksElsewhere(
  who: { node: string; endpoint?: string | null; members: Member[] },
  base: URL,
  place: Fragment,
  pass: string | undefined,
): { name: string; url: string }[] {
  const own = rootOf(who.endpoint);
  const isDirect = own !== undefined && withoutLoopbackName(own) === withoutLoopbackName(base.href);
  const fragment = href(place.path, { ...place.query, pass: isDirect ? pass : undefined });
  return who.members.flatMap(({ name, endpoint }) => {
    const root = rootOf(endpoint);
    return root && name !== who.node ? [{ name, url: `${root}cluster/dashboard/${fragment}` }] : [];
  });
}

function rootOf(endpoint: string | null | undefined): string | undefined {
  if (!endpoint || !/^https?:\/\//i.test(endpoint) || !URL.canParse(endpoint)) return undefined;
  const { origin, pathname } = new URL(endpoint);
  return origin + pathname.replace(/\/?$/, '/');
}

function withoutLoopbackName(url: string): string {
  return url.replace(/^(https?:\/\/)localhost(?=[:/])/, (_, scheme) => `${scheme}127.0.0.1`);
}
