/** The causes of dead letters, which their finding does not have. */
import { get, session, t, type Schemas } from '../../lib';
import { readers, type Nodes } from './nodes';

const SUBSCRIBERS_MAX = 3;

/** The subscribers whose letters are worth a request. A viewer gets no errors, and the list needs a leader. */
export function withLetters(nodes: Nodes | undefined): string[] {
  if (nodes?.state !== 'serving' || !session.may('reader')) return [];
  return readers(nodes)
    .flatMap(({ name, deadLetters }) => (deadLetters ? name : []))
    .slice(0, SUBSCRIBERS_MAX);
}

/** A sentence about the most frequent cause of each subscriber. */
export async function causesOf(subscribers: string[]): Promise<Map<string, string>> {
  const sentences = new Map<string, string>();
  for (const name of subscribers) {
    const { items: deadLetters } = await get<Schemas['CatgaLetters']>('/cluster/letters', {
      kind: 'subscriber,outbox,inbox',
      source: name,
      limit: 1000,
    });
    const causes = new Set(deadLetters.map((letter) => letter.cause));
    const groups = [...causes].map((cause) => deadLetters.filter((it) => it.cause === cause));
    const [largest = []] = groups.sort((a, b) => b.length - a.length);
    const params = { causes: groups.length, letters: largest.length, error: largest[0]?.error };
    if (params.error)
      sentences.set(
        name,
        t(groups.length > 1 ? 'overview.letters.causes' : 'overview.letters.cause', params),
      );
  }
  return sentences;
}
