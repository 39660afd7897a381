// Writes a new saga as one Rust module: its messages, its service, fakes for its calls, and tests.
//
// The module needs `serde`, `thiserror`, `futures-util` and, for its tests, `catga-testkit`. The tests assert that a
// failed saga has compensated all steps since its last Keep.

import { isAction, isStep, type Drawing, type Lane, type Part } from './drawing';
import { faultTests } from './faultTests';
import * as rust from './rust';
import { kebab, literal, pascal, snake, STEP, words } from './rust';
import { Writer, type Dialect, type Filled } from './writer';

export interface Module {
  /** The name of the module, and of its file without `.rs`. */
  name: string;
  service: string;
  function: string;
  messages: string;
  fakes: string;
  tests: string;
  /** The whole file. */
  text: string;
}

/** The types and the variants that the module or its macros name. */
const TYPES = `Answer BTreeMap Box Clone Command Debug Default Deserialize DomainError Duration
  Either Err Event Failure Fakes Fault FieldFaults Mutex MutexGuard None Ok Option Registrar Result Saga SagaEnd
  Send Serialize Sized Some String Sync Tx Uuid Vec`.split(/\s+/);
const VARIABLES = `cmd saga drop select item item2 item3 item4 try_join try_join3 try_join4
  try_join5`.split(/\s+/);
const METHODS = ['clone', 'default', 'drop', 'handle', 'messages', 'new', 'register'];
/** Crates, and the modules that a program of `catga new` has. */
const MODULES = `catga core lib mail main order queries sales serde shop std tests thiserror tokio
  warehouse`.split(/\s+/);

/** Half of the steps that a run may have, which leaves room for their bytes and for later changes. */
const STEPS_MAX = 5000;

const DERIVE = '#[derive(Command, Serialize, Deserialize)]';

/** Names what the steps need, and collects its code. */
export class Items implements Dialect {
  readonly saga = 'saga';
  readonly variables = new rust.Namespace(snake, VARIABLES);
  readonly module: string;
  readonly input: string;
  readonly error: string;
  readonly service: string;
  readonly stream: string;
  readonly method: string;
  /** The code of each kind of item, by the item's name. */
  readonly fields = new Map<string, 'bool' | 'Vec<String>'>();
  readonly commands = new Map<string, string>();
  readonly events = new Map<string, string>();
  readonly rejections = new Map([['Refused', literal('another system has refused a step')]]);
  readonly folds = new Map<string, string>();
  readonly handlers = new Map<string, string>();
  readonly calls = new Map<string, string>();

  readonly #types = new rust.Namespace(pascal, TYPES);
  readonly #methods = new rust.Namespace(snake, METHODS);
  readonly #variants = new rust.Namespace(pascal, ['Refused']);
  readonly #fields = new rust.Namespace(snake, ['key']);
  readonly #messages = new rust.Namespace(kebab);
  readonly #prefix: string;

  constructor(name: string) {
    const [first = '', ...others] = name.split('.');
    const [subject, verb] = [words(first), words(others.join(' '))];
    this.module = new rust.Namespace(snake, MODULES).of('', subject, 'saga');
    const stem = this.module.split('_');
    this.#prefix = kebab(stem);
    this.input = this.#types.of(
      'input',
      [...(verb.length > 0 ? verb : ['run']), ...subject],
      'saga',
    );
    this.error = this.#types.of('error', [...stem, 'error']);
    this.service = this.#types.of('service', [...stem, 'service']);
    this.stream = this.#types.of('stream', stem, 'stream');
    this.method = this.#methods.of('saga', verb, 'run');
    this.#messages.of('saga', verb, 'run');
  }

  path = (_parent: string, name: string) => name;

  get category(): string {
    return literal(this.#prefix);
  }

  event(part: Part): string {
    return this.#types.of(`event ${part.name}`, words(part.name), 'signal');
  }

  fill(part: Part, key: string, pattern: string): Filled {
    const filled = { before: [], code: part.code.trim(), event: '', compensation: '' };
    const name = words(part.name);
    if (isAction(part)) return this.#action(part, key);
    if (part.kind === 'wait') {
      const [event, message] = [this.event(part), this.#message(`event ${part.name}`, name)];
      const options = [`name = ${message}`, `stream = ${this.stream}`, 'key = key'];
      const head = `#[derive(Event, Serialize, Deserialize)]\n${attribute('event', options)}`;
      const fold = this.#methods.of(`event ${part.name}`, name, 'event');
      this.events.set(
        event,
        `${head}\npub(crate) struct ${event} ${fields(['pub(crate) key: String'])}`,
      );
      this.folds.set(event, `fn ${fold}(&mut self, _event: &${event}) {}`);
      return { ...filled, code: '&cmd.key', event };
    }
    if (part.kind === 'return') {
      const variant = this.#variants.of(part.name, name, 'rejection');
      this.rejections.set(variant, literal(part.name.replace(/[{}]/g, '$&$&')));
      return { ...filled, code: `Err(${this.error}::${variant}.into())` };
    }
    if (part.kind === 'timer' || filled.code) return filled;
    const isFlag = part.kind === 'if';
    const field = this.#fields.of(`${part.kind} ${part.name}`, name, isFlag ? 'flag' : 'list');
    this.fields.set(field, isFlag ? 'bool' : 'Vec<String>');
    const code = isFlag ? `cmd.${field}` : `for ${pattern} in (0_u32..).zip(&cmd.${field})`;
    return { ...filled, code };
  }

  #message(key: string, name: string[]): string {
    return literal(`${this.#prefix}.${this.#messages.of(key, name)}`);
  }

  /** Declares a command with an id, and returns its type and the name of its handler. */
  #command(key: string, name: string[], canBeRejected: boolean): [string, string] {
    const type = this.#types.of(key, name);
    const options = [`name = ${this.#message(key, name)}`];
    if (canBeRejected) options.push(`error = ${this.error}`);
    this.commands.set(
      type,
      `${DERIVE}\n${attribute('command', options)}\nstruct ${type} ${fields(['id: Uuid'])}`,
    );
    return [type, this.#methods.of(key, name)];
  }

  #action(part: Part, key: string): Filled {
    const [name, own, answer] = [words(part.name), `step ${part.id}`, `Answer<(), ${this.error}>`];
    const stem = name.length > 0 && /^[a-z]/.test(name[0] ?? '') ? name : ['step', ...name];
    const id = this.variables.of(`id ${part.id}`, [...stem, 'id']);
    let undo = '';
    if (part.compensation.trim() && !part.isHarmless) {
      const [type, handler] = this.#command(
        `undo ${part.compensation.trim()}`,
        words(part.compensation),
        false,
      );
      const body = ['self.fakes.undo(cmd.id);', 'Ok(())'];
      this.handlers.set(handler, method(handler, [`cmd: ${type}`], 'Answer<()>', body));
      undo = type;
    }
    const effect = (id: string) =>
      part.isHarmless ? ['Ok(())'] : [`self.fakes.apply(${id}, ${literal(part.name)});`, 'Ok(())'];
    const fake = (key: string, name: string[]) => {
      const call = this.#methods.of(key, name);
      this.calls.set(call, method(call, ['id: Uuid'], answer, effect('id')));
      return call;
    };
    let code = part.code.trim();
    if (part.kind === 'call') {
      code ||= `|| self.${fake(own, name)}(${id})`;
    } else {
      const [type, handler] = this.#command(own, name, true);
      code = `${type} { id: ${id} }`;
      if (part.kind === 'command') {
        this.handlers.set(handler, method(handler, [`cmd: ${type}`], answer, effect('cmd.id')));
      } else {
        const call = fake(`${own} call`, [...stem, 'call']);
        const links = [`.run(${literal(part.name)}, || self.${call}(cmd.id))`, '.await'];
        if (undo) links.splice(1, 0, `.compensate(${undo} { id: cmd.id })`);
        const body = [rust.chain(STEP + STEP, '', 'saga', links)];
        this.handlers.set(handler, method(handler, [`cmd: ${type}`, 'saga: &Saga'], answer, body));
      }
    }
    const compensation = undo && `${undo} { id: ${id} }`;
    const type = part.kind === 'call' && part.code.trim() ? ': Uuid' : '';
    const before = rust.mentions(`${code}\n${compensation}`, id)
      ? [`let ${id}${type} = saga.id(${key});`]
      : [];
    return { before, code, event: '', compensation };
  }
}

function attribute(name: string, options: string[]): string {
  return `#[${name}(${options.join(', ')})]`;
}

function fields(lines: string[]): string {
  return rust.block(
    '',
    lines.map((line) => (line.startsWith('///') ? line : `${line},`)),
  );
}

/** An async method. A parameter that it does not use gets an underscore. */
function method(name: string, parameters: string[], answer: string, body: string[]): string {
  const isUsed = (parameter: string) =>
    rust.mentions(body.join('\n'), parameter.split(':')[0] ?? '');
  const all = ['&self', ...parameters.map((one) => (isUsed(one) ? one : `_${one}`))];
  const head = rust.list(STEP, `async fn ${name}(`, all, `) -> ${answer} {`);
  return head + rust.block(STEP, body).slice(1);
}

function implementation(type: string, methods: Iterable<string>): string {
  return `impl ${type} {\n${[...methods].map((method) => STEP + method).join('\n\n')}\n}`;
}

/** The most steps that a lane takes if each list has `length` items. */
function stepsOf({ head, parts }: Lane, length: number): number {
  const counts = parts.map((part) => {
    const inner = part.lanes.reduce((sum, lane) => sum + stepsOf(lane, length), 0);
    return (
      Number(isStep(part) || part.kind === 'keep') + inner * (part.kind === 'loop' ? length : 1)
    );
  });
  return counts.reduce((sum, count) => sum + count, head ? 1 : 0);
}

/** The function that rejects an input whose lists would pause the saga. Empty if it has no list. */
function listCheck(body: Lane, items: Items): string {
  const most =
    [1000, 500, 200, 100, 50, 20, 10, 5].find((it) => stepsOf(body, it) <= STEPS_MAX) ?? 2;
  const lists = [...items.fields].filter(([, type]) => type !== 'bool');
  if (lists.length === 0) return '';
  const lines = lists.map(([field]) => {
    const rule = [
      `cmd.${field}.len() <= ${most}`,
      `"${field}"`,
      `"must have at most ${most} items"`,
    ];
    return rust.list(STEP, 'faults.require(', rule, ');');
  });
  const head = rust.list(
    '',
    'fn check_lists(',
    [`cmd: &${items.input}`, 'faults: &mut FieldFaults'],
    ')',
  );
  return `/// A saga pauses at 10,000 steps, so longer lists need \`saga.again\`.\n${head} ${rust.block('', lines)}`;
}

function messages({ name, body }: Drawing, items: Items): string[] {
  const { input, error, stream } = items;
  const own = [...items.fields].map(([field, type]) => `pub(crate) ${field}: ${type}`);
  const key = [
    '/// Names the stream of the events that the saga waits for.',
    'pub(crate) key: String',
  ];
  const declared = items.events.size > 0 ? [...key, ...own] : own;
  const options = [`name = ${literal(name.replace(/\s+/g, '-'))}`, `error = ${error}`];
  const check = listCheck(body, items);
  if (check) options.push('check = check_lists');
  const variants = [...items.rejections].flatMap(([variant, text]) => [
    `#[error(${text})]`,
    `${variant},`,
  ]);
  const aggregate = [
    `#[derive(Clone, Default)]\npub(crate) struct ${stream};`,
    `#[aggregate(name = ${items.category})]\n${implementation(stream, items.folds.values())}`,
  ];
  return [
    `${DERIVE}\n${attribute('command', options)}\npub(crate) struct ${input} ${fields(declared)}`,
    ...(check ? [check] : []),
    `#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]\npub(crate) enum ${error} ${rust.block('', variants)}`,
    ...items.commands.values(),
    ...items.events.values(),
    ...(items.events.size > 0 ? aggregate : []),
  ];
}

function fakes(items: Items, uses: (method: string) => boolean): string[] {
  const locked = 'self.0.lock().expect("no fake panics")';
  const methods = [
    uses('apply') &&
      `fn apply(&self, id: Uuid, step: &'static str) ${rust.block(STEP, [`${locked}.entry(id).or_insert(Some(step));`])}`,
    uses('undo') &&
      `/// Keeps the id, so that a late request has no effect.\n${STEP}fn undo(&self, id: Uuid) ${rust.block(STEP, [`${locked}.insert(id, None);`])}`,
  ].filter((method) => method !== false);
  const calls = `// Replace these fakes by calls that pass \`id\` as their idempotency key.\n${implementation(items.service, items.calls.values())}`;
  const state = [
    `/// The step that has taken effect under each id, unless it is compensated.\n#[derive(Default)]\nstruct Fakes(Mutex<BTreeMap<Uuid, Option<&'static str>>>);`,
    implementation('Fakes', methods),
  ];
  return [...(items.calls.size > 0 ? [calls] : []), ...(methods.length > 0 ? state : [])];
}

function imports(code: string): string[] {
  const used = (names: string[]) => names.filter((name) => rust.mentions(code, name));
  const paths = { BTreeMap: 'collections', Mutex: 'sync', Duration: 'time' };
  const standard = Object.entries(paths).filter(([name]) => rust.mentions(code, name));
  const futures = used(['Either', 'select', 'try_join', 'try_join3', 'try_join4', 'try_join5']);
  const names = futures.length > 1 ? `{${futures.join(', ')}}` : futures.join('');
  return [
    standard.map(([name, path]) => `use std::${path}::${name};`).join('\n'),
    `use catga::prelude::*;${names && `\nuse futures_util::future::${names};`}`,
  ];
}

export function moduleOf(drawing: Drawing, chosen?: number): Module {
  const items = new Items(drawing.name);
  const { module, service, input, error } = items;
  const body = new Writer(items, chosen).answering(drawing.body, STEP + STEP, 'Ok(())');
  const saga = method(items.method, [`cmd: ${input}`, 'saga: &Saga'], `Answer<(), ${error}>`, body);
  const handlers = `#[service]\n${implementation(service, [saga, ...items.handlers.values()])}`;
  const uses = (name: string) =>
    [handlers, ...items.calls.values()].join().includes(`self.fakes.${name}(`);
  const hasFakes = uses('apply') || uses('undo');
  const declared = messages(drawing, items).join('\n\n');
  const faked = fakes(items, uses).join('\n\n');
  const own = `#[derive(Default)]\npub(crate) struct ${service} ${fields(hasFakes ? ['fakes: Fakes'] : [])}`;
  const code = [declared, own, handlers, faked].filter(Boolean).join('\n\n');
  const tests = faultTests(drawing, items, hasFakes);
  const header = `//! A saga from Catga's designer. To run it, add its service to the builder:\n//! \`.service(|_| ${module}::${service}::default())\`.`;
  return {
    name: module,
    service,
    function: STEP + saga,
    messages: declared,
    fakes: [...items.handlers.values()]
      .map((one) => rust.shift(one, STEP, ''))
      .concat(faked)
      .join('\n\n'),
    tests,
    text: `${[header, ...imports(code), code, tests].filter(Boolean).join('\n\n')}\n`,
  };
}
