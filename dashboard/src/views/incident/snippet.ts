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

export function testOf(name: string, service: string, isSaga: boolean): string {
  const type = service.trim() || 'YourService';
  const rest = isSaga
    ? [`.when_replayed(${type}::default)`, '.then_continues();']
    : [`.when(&${type}::default(), YourCommand { /* … */ })`, '.then_events([/* … */]);'];
  const calls = [`.incident("${DIRECTORY}/${fileOf(name)}")`, ...rest];
  return [
    '#[test]',
    `fn ${name}() {`,
    '    catga_testkit::given()',
    ...calls.map((call) => `        ${call}`),
    '}',
  ].join('\n');
}
