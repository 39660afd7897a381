/** The names and the Rust of an exported test. They contain no key, since a key may be personal data. */

export const DIRECTORY = 'tests/incidents';

/** A name for the file and the test, from the saga's command or a stream's category, and the time in UTC. */
export function nameOf(subject: string, at: Date): string {
  const words = (subject.split('/')[0] ?? '').toLowerCase().match(/[a-z0-9]+/g) ?? [];
  const start = /^[a-z]/.test(words[0] ?? '') ? [] : ['incident'];
  const time = at.toISOString().slice(0, 19).replace(/[-:]/g, '').split('T');
  return [...start, ...words.slice(0, 6).map((word) => word.slice(0, 20)), ...time].join('_');
}

export function fileOf(name: string): string {
  return `${name.replaceAll('_', '-')}.json`;
}

/** The builder with the services in a program of `catga new`. */
export const BUILDER = 'crate::services(catga::Catga::builder())';

/** What a file has: a saga, or streams that end before a command or with a position. */
export type Content = 'saga' | 'before' | 'position';

/** `builder` is an expression like `BUILDER`. */
export function testOf(name: string, builder: string, content: Content): string {
  const made = builder.trim() || BUILDER;
  const sent = `.when_sent_to(${made}, YourCommand { /* … */ })`;
  const rest = {
    saga: [`.when_replayed_on(${made})`, '.then_continues();'],
    before: [sent, '.then_as_recorded();'],
    position: [sent, '.then_events([/* … */]);'],
  }[content];
  const calls = [`.incident("${DIRECTORY}/${fileOf(name)}")`, ...rest];
  return [
    '#[test]',
    `fn ${name}() {`,
    '    catga_testkit::given()',
    ...calls.map((call) => `        ${call}`),
    '}',
  ].join('\n');
}
