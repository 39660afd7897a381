// Writes the tests of a new saga, which run it under every fault.
//
// One test sets the flag of each If and publishes all events, with the `key` of the saga's input. A second test takes
// the other branches. Other combinations are not tested.

import { isAction, leaves, partsOf, type Drawing, type Lane, type Part } from './drawing';
import type { Items } from './module';
import * as rust from './rust';
import { literal, STEP } from './rust';

/** The items of each list in a test. They are equal, since a list may have an item twice. */
const LIST = ['a', 'a'];
/** `SagaTest` gives up after 60 days. */
const PATIENCE = 50 * rust.DAY;

/** The label of a step in the status of a saga. */
export const labelOf = (name: string) => name.replaceAll('%', '%25').replaceAll('/', '%2F');

/** The file that the test of a module writes. */
export const reportOf = (module: string, isMain = true) =>
  `target/${module}${isMain ? '' : '.otherwise'}.faults.json`;

/** One way through the saga. On the main one each flag is set, and each event comes in time. */
class Way {
  /** The waits that need an event, once for each time. */
  readonly waits: Part[] = [];
  /** The labels of the steps that each run without a fault takes. */
  readonly steps: string[] = [];
  millis = 0;
  readonly #isMain: boolean;

  constructor(body: Lane, isMain: boolean) {
    this.#isMain = isMain;
    this.#walk(body.parts, 0, true);
  }

  /** Returns whether the code after `parts` is sure to run. */
  #walk(parts: Part[], loops: number, isSure: boolean): boolean {
    const times = LIST.length ** loops;
    for (const part of parts) {
      if (part.kind === 'wait') this.waits.push(...Array<Part>(times).fill(part));
      if (part.kind === 'timer') this.millis += times * (rust.millis(part.code) ?? 0);
      this.millis += times * (rust.millis(part.within) ?? 0);
      // A child is rejected by its own call, which has its name and is in no loop.
      const turns = part.kind === 'child' ? '' : '/0'.repeat(loops);
      if (isAction(part) && isSure) this.steps.push(labelOf(part.name) + turns);
      const taken = this.#taken(part);
      const ends = part.lanes.map((lane, index) => {
        // An event that is not published loses its race.
        const hasHead = lane.head && (lane.head.kind !== 'wait' || index === taken);
        const all = lane.head && hasHead ? [lane.head, ...lane.parts] : lane.parts;
        const runs = isSure && (taken === 'all' || taken === index);
        const goesOn = this.#walk(all, loops + Number(part.kind === 'loop'), runs);
        if (runs || taken === undefined) return runs ? goesOn : !partsOf(lane).some(leaves);
        return true;
      });
      isSure &&= ends.every(Boolean) && !leaves(part) && !/\breturn\b/.test(part.code);
    }
    return isSure;
  }

  /** The lane that runs, if the drawing decides that. */
  #taken({ kind, code, lanes }: Part): number | 'all' | undefined {
    if (kind === 'if') return code.trim() ? undefined : Number(!this.#isMain);
    if (kind !== 'first') return 'all';
    const heads = lanes.flatMap(({ head }) => head ?? []);
    const [actions, waits] = [heads.filter(isAction), heads.filter(({ kind }) => kind === 'wait')];
    if (actions.length > 0) return actions.length === 1 ? heads.findIndex(isAction) : undefined;
    const wait = heads.findIndex(({ kind }) => kind === 'wait');
    return waits.length === 0 ? undefined : this.#isMain ? wait : 1 - wait;
  }
}

function test(drawing: Drawing, items: Items, isMain: boolean, check: string): string {
  const [indent, way] = [STEP + STEP, new Way(drawing.body, isMain)];
  const key = 'key: "test".into()';
  const list = `vec![${LIST.map((item) => `"${item}".into()`).join(', ')}]`;
  const values = [...items.fields].map(
    ([name, type]) => `${name}: ${type === 'bool' ? isMain : list}`,
  );
  const all = items.events.size > 0 ? [key, ...values] : values;
  const input =
    all.length > 0
      ? rust.list(indent, `let command = ${items.input} {`, all, '};')
      : `let command = ${items.input} {};`;
  const days = Math.ceil(way.millis / rust.DAY) + 30;
  const links = [
    `.when_saga(${items.service}::default, command)`,
    ...way.waits.map(
      (wait) => `.publish_after(Duration::from_millis(10), ${items.event(wait)} { ${key} })`,
    ),
    ...(way.millis > PATIENCE ? [`.within(Duration::${rust.duration(days * rust.DAY)})`] : []),
    ...way.steps.map((step) => `.with_rejection(${literal(step)}, ${items.error}::Refused)`),
    '.with_every_fault()',
    `.report_to(${literal(reportOf(items.module, isMain))})`,
    `.then_each(${check});`,
  ];
  const name = isMain ? 'survives_every_fault' : 'survives_every_fault_without_flags_and_events';
  return `#[test]\n${STEP}fn ${name}() ${rust.block(STEP, [input, rust.chain(indent, '', 'given()', links)])}`;
}

export function faultTests(drawing: Drawing, items: Items, hasFakes: boolean): string {
  const parts = partsOf(drawing.body);
  const isForked = parts.some(({ kind, code, lanes }) =>
    kind === 'if' ? !code.trim() : lanes.some(({ head }) => head?.kind === 'wait'),
  );
  const check = hasFakes ? 'leaves_nothing_if_it_fails' : '|_| ()';
  const tests = (isForked ? [true, false] : [true]).map((isMain) =>
    test(drawing, items, isMain, check),
  );
  const hasKeep = parts.some(({ kind }) => kind === 'keep');
  const body = [
    'let fakes = end.service().fakes.0.lock().expect("no fake panics");',
    `let left: Vec<_> = fakes.values().flatten()${hasKeep ? '.filter(|it| !end.is_kept(it))' : ''}.collect();`,
    'assert!(end.answer().is_ok() || left.is_empty(), "not compensated: {left:?}");',
  ];
  const parameter = `end: &SagaEnd<${items.service}, ${items.input}>`;
  const head = rust.list(STEP, `fn ${check}(`, [parameter], ') {');
  const needsDuration = tests.some((test) => test.includes('Duration::'));
  const all = [
    ...(needsDuration ? ['use std::time::Duration;'] : []),
    `use catga_testkit::${hasFakes ? '{SagaEnd, given}' : 'given'};`,
    'use super::*;',
    ...(hasFakes ? [head + rust.block(STEP, body).slice(1)] : []),
    ...tests,
  ];
  return `#[cfg(test)]\nmod tests {\n${all.map((item) => STEP + item).join('\n\n')}\n}`;
}
