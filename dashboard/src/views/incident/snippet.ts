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

/** What makes the services in a program of `catga new`: its builder for a saga, or else one service. */
export const exampleOf = (isSaga: boolean) =>
  isSaga ? 'crate::services(catga::Catga::builder())' : 'Shop::default()';

/** `services` is an expression like that of `exampleOf`. */
export function testOf(name: string, services: string, isSaga: boolean): string {
  const made = services.trim() || exampleOf(isSaga);
  const rest = isSaga
    ? [`.when_replayed_on(${made})`, '.then_continues();']
    : [`.when(&${made}, YourCommand { /* … */ })`, '.then_events([/* … */]);'];
  const calls = [`.incident("${DIRECTORY}/${fileOf(name)}")`, ...rest];
  return [
    '#[test]',
    `fn ${name}() {`,
    '    catga_testkit::given()',
    ...calls.map((call) => `        ${call}`),
    '}',
  ].join('\n');
}
