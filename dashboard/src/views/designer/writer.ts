// Writes the statements of a drawing. A part of an existing function keeps its text until it changes.

import { isAction, isChanged, isStep, leaves, type Lane, type Origin, type Part } from './drawing';
import * as rust from './rust';
import { STEP } from './rust';

/** The code of the chosen part is between these two characters. */
export const OPEN = '\ue000';
export const CLOSE = '\ue001';

/** The Rust for the fields of a part. */
export interface Filled {
  /** Statements that it needs first. */
  before: string[];
  code: string;
  event: string;
  compensation: string;
}

/** What differs between a new saga, whose messages are generated, and an existing one. */
export interface Dialect {
  saga: string;
  error: string;
  variables: rust.Namespace;
  /** How the module names the item `name` of `parent`. */
  path(parent: string, name: string): string;
  /** `key` is the name of the step as Rust, and `pattern` has the variables of a loop. */
  fill(part: Part, key: string, pattern: string): Filled;
}

const FUTURES = 'futures_util::future';
const METHODS: Record<string, string> = { call: 'run', wait: 'next', timer: 'sleep' };

export class Writer {
  readonly #dialect: Dialect;
  readonly #chosen: number | undefined;
  /** The counters of the generated loops around the current part. Items may repeat, so these name the steps. */
  readonly #turns: string[] = [];

  constructor(dialect: Dialect, chosen?: number) {
    this.#dialect = dialect;
    this.#chosen = chosen;
  }

  /** The statements of a lane whose value is an `Answer`, with `ok` as that value. */
  answering(lane: Lane, indent: string, ok: string): string[] {
    const last = lane.parts.at(-1);
    if (last?.kind !== 'return' || last.origin) return [...this.#all(lane.parts, indent), ok];
    const before = this.#all(lane.parts.slice(0, -1), indent);
    return [
      ...before,
      this.#mark(
        last,
        ok.replace('Ok(())', () => this.#fill(last).code),
      ),
    ];
  }

  /** A lane of an existing function, without the braces that it had. */
  original(lane: Lane, isBody = false): string {
    const { parts, origin } = lane;
    if (!origin) return '';
    const { form, ids, rest, indent } = origin;
    if (parts.length === ids.length && parts.every((part, index) => part.id === ids[index])) {
      const same = (part: Part) => {
        const { lead = '', trail = '', indent = '' } = part.origin ?? {};
        return lead + this.#mark(part, this.#kept(part, indent)) + trail;
      };
      return parts.map(same).join('') + rest;
    }
    const inner = indent + (indent.includes('\t') ? '\t' : STEP);
    const statements = this.#all(parts, inner, form === 'future');
    if (
      parts.slice(0, -1).some((part) => part.origin?.tail === 'answer') &&
      !leaves(parts.at(-1))
    ) {
      const ok = isBody ? 'Ok' : `Answer::<_, ${this.#dialect.error}>::Ok`;
      statements.push(`${ok}(${this.#reply()})`);
    }
    const comment = form === 'block' ? rest.trim() : '';
    const lines = [...statements, ...(comment ? [comment] : [])].map((text, index) =>
      text.startsWith('\n')
        ? `${index > 0 ? '\n' : ''}\n${inner}${text.slice(1)}`
        : `\n${inner}${text}`,
    );
    const inside = lines.length > 0 ? `${lines.join('')}\n${indent}` : '';
    if (form === 'block') return inside;
    return `${{ absent: ' else ', future: 'async ' }[form] ?? ''}{${inside}}`;
  }

  #reply = () => this.#dialect.variables.of('reply', ['reply']);

  #mark(part: Part, code: string): string {
    return part.id === this.#chosen ? OPEN + code + CLOSE : code;
  }

  /** A statement of an existing function begins with a line break if it had an empty line before it. */
  #all(parts: Part[], indent: string, isFuture = false): string[] {
    return parts.flatMap((part, index) => {
      const { origin } = part;
      if (!origin) {
        const code = this.#generated(part, indent).join(`\n${indent}`);
        return code ? [this.#mark(part, code)] : [];
      }
      let code = this.#kept(part, indent) + (isFuture && origin.tail === 'answer' ? '.await' : '');
      if (origin.tail === 'unit' && !code.endsWith('}')) code += ';';
      if (origin.tail === 'answer' && index < parts.length - 1)
        code = `let ${this.#reply()} = ${code}?;`;
      const comments = rust.shift(origin.lead.trim(), origin.indent, indent);
      const space = /^\s*\n\s*\n/.test(origin.lead) && indent === origin.indent ? '\n' : '';
      return [
        space + (comments && `${comments}\n${indent}`) + this.#mark(part, code) + origin.trail,
      ];
    });
  }

  #block(lane: Lane | undefined, indent: string, first: string[] = []): string {
    const statements = this.#all(lane?.parts ?? [], indent + STEP).map((text) => text.trimStart());
    return rust.block(indent, [...first, ...statements]);
  }

  /** The text that `part` had, with its changes. */
  #kept(part: Part, indent: string): string {
    const { origin } = part;
    if (!origin) return '';
    const isEdited = isChanged(part);
    const code =
      isEdited && isStep(part)
        ? this.#edited(part, origin)
        : origin.pieces.map((piece) => {
            if (typeof piece === 'string') return piece;
            if ('edit' in piece)
              return isEdited ? rust.shift(part.code, '', origin.indent) : piece.edit;
            if ('lane' in piece) return this.original(part.lanes[piece.lane] ?? { parts: [] });
            const head = part.lanes[piece.head]?.head ?? part.head;
            return head ? this.#mark(head, this.#kept(head, head.origin?.indent ?? '')) : '';
          });
    return rust.shift(code.join(''), origin.indent, indent);
  }

  #edited(part: Part, { pieces, indent }: Origin): string[] {
    const [before = '', after = ''] = pieces.filter((piece) => typeof piece === 'string');
    const links = this.#links(part, this.#fill(part));
    const later = after
      .replace(/(\.await\??)(?=\.)/, '$1\n')
      .split(/\n\s*/)
      .filter(Boolean);
    if (!after.includes('//') && later.every((link) => link.startsWith('.'))) {
      return [
        rust.chain(indent, before.replace(/=\s+$/, '= '), this.#dialect.saga, [...links, ...later]),
      ];
    }
    return [before, rust.chain(indent, '', this.#dialect.saga, links), after];
  }

  #key(part: Part): string {
    if (part.isKey) return part.name;
    // Tuples of up to four parts are keys.
    let parts = [rust.literal(part.name)];
    for (const turn of this.#turns) {
      parts = parts.length < 4 ? [...parts, turn] : [`(${parts.join(', ')})`, turn];
    }
    return parts.length > 1 ? `&(${parts.join(', ')})` : parts.join('');
  }

  #fill(part: Part, pattern = ''): Filled {
    return this.#dialect.fill(part, this.#key(part), pattern);
  }

  #duration(text: string): string {
    const total = rust.millis(text);
    return total ? `${this.#dialect.path('std::time', 'Duration')}::${rust.duration(total)}` : text;
  }

  /** The method of `Saga` and the options of a step. */
  #links(part: Part, { code, event, compensation }: Filled): string[] {
    const { kind, origin } = part;
    const method = origin?.method ?? METHODS[kind] ?? 'send';
    const argument = kind === 'timer' ? this.#duration(code) : code;
    return [
      kind === 'call' && `.run(${this.#key(part)}, ${code})`,
      kind !== 'call' && `.${method}${kind === 'wait' && event ? `::<${event}>` : ''}(${argument})`,
      kind !== 'call' && part.name !== '' && `.named(${this.#key(part)})`,
      kind !== 'timer' && part.within.trim() !== '' && `.within(${this.#duration(part.within)})`,
      compensation !== '' && `.compensate(${compensation})`,
      origin?.isDetached === true && '.detached()',
    ].filter((link) => link !== false);
  }

  /** The statements that bind a step to a variable, and that variable. */
  #bound(part: Part, indent: string): [string, string] {
    const name = this.#dialect.variables.of(`step ${part.id}`, rust.words(part.name));
    const filled = this.#fill(part);
    const links = this.#links(part, filled);
    links.push(`${links.pop()};`);
    const bound = rust.chain(indent, `let ${name} = `, this.#dialect.saga, links);
    return [this.#mark(part, [...filled.before, bound].join(`\n${indent}`)), name];
  }

  #generated(part: Part, indent: string): string[] {
    const [first, second] = part.lanes;
    if (isStep(part)) {
      const filled = this.#fill(part);
      const checked = part.isInfallible
        ? ['.await', '.map_err(Failure::into_fault)?;']
        : ['.await?;'];
      const links = [
        ...this.#links(part, filled),
        ...(part.kind === 'timer' ? ['.await;'] : checked),
      ];
      return [...filled.before, rust.chain(indent, '', this.#dialect.saga, links)];
    }
    switch (part.kind) {
      case 'all':
        return this.#join(part, indent);
      case 'first':
        return this.#select(part, indent);
      case 'if': {
        const choice = `if ${this.#fill(part).code} ${this.#block(first, indent)}`;
        if (!second?.parts.length) return [choice];
        return [`${choice.replace(/\{\}$/, `{\n${indent}}`)} else ${this.#block(second, indent)}`];
      }
      case 'loop': {
        if (part.code) return [`${part.code} ${this.#block(first, indent)}`];
        const depth = this.#turns.length;
        const turn = this.#dialect.variables.of(`turn ${depth}`, [`turn${depth ? depth + 1 : ''}`]);
        this.#turns.push(turn);
        const body = this.#block(first, indent);
        this.#turns.pop();
        const names = [turn, `item${depth ? depth + 1 : ''}`].map((name) =>
          rust.mentions(body, name) ? name : `_${name}`,
        );
        return [`${this.#fill(part, `(${names.join(', ')})`).code} ${body}`];
      }
      case 'keep':
        return [`${this.#dialect.saga}.keep();`];
      case 'return':
        return [`return ${this.#fill(part).code};`];
      default:
        return [rust.shift(part.code.trim(), '', indent)];
    }
  }

  #join(part: Part, indent: string): string[] {
    const { variables, error } = this.#dialect;
    const bound = part.lanes.map((lane, index): [string, string] => {
      const [only] = lane.parts;
      if (only && lane.parts.length === 1 && isAction(only) && !only.origin && !only.isInfallible) {
        return this.#bound(only, indent);
      }
      const name = variables.of(`lane ${part.id} ${index}`, rust.words(only?.name ?? ''), 'lane');
      const ok = `Answer::<(), ${error}>::Ok(())`;
      const statements = this.answering(lane, indent + STEP, ok).map((text) => text.trimStart());
      const line = `let ${name} = async { ${statements.join('\n')} };`;
      return [
        rust.fits(indent, line) ? line : `let ${name} = async ${rust.block(indent, statements)};`,
        name,
      ];
    });
    const join = this.#dialect.path(FUTURES, `try_join${bound.length > 2 ? bound.length : ''}`);
    const names = bound.map(([, name]) => name);
    const joined = rust.list(indent, `${join}(`, names, ')');
    const last = joined.includes('\n')
      ? `${joined}\n${indent}.await?;`
      : rust.chain(indent, '', joined, ['.await?;']);
    return [...bound.map(([code]) => code), last];
  }

  #select(part: Part, indent: string): string[] {
    const [inner, { variables }] = [indent + STEP, this.#dialect];
    const bound = part.lanes.flatMap(({ head }) => (head ? [this.#bound(head, indent)] : []));
    const [result, loser] = ['result', 'loser'].map((name) => variables.of(name, [name]));
    const arms = part.lanes.map((lane, index) => {
      const [only] = lane.parts;
      const canFail = lane.head?.kind !== 'timer';
      // The other step is abandoned before this lane takes steps of its own.
      const drops = lane.parts.some((part) => part.kind !== 'return');
      const pair = canFail || drops ? `(${canFail ? result : '()'}, ${drops ? loser : '_'})` : '_';
      const arm = `${this.#dialect.path(FUTURES, 'Either')}::${index ? 'Right' : 'Left'}(${pair}) => `;
      if (only && !only.origin && !canFail && !drops) {
        const exit = `return ${this.#fill(only).code}`;
        if (rust.fits(inner, `${arm}${exit},`)) return `${arm}${this.#mark(only, exit)},`;
      }
      const checked = lane.head?.isInfallible ? `${result}.map_err(Failure::into_fault)` : result;
      const first = [...(drops ? [`drop(${loser});`] : []), ...(canFail ? [`${checked}?;`] : [])];
      return arm + this.#block(lane, inner, first);
    });
    const select = `${this.#dialect.path(FUTURES, 'select')}(${bound.map(([, name]) => name).join(', ')})`;
    return [...bound.map(([code]) => code), `match ${select}.await ${rust.block(indent, arms)}`];
  }
}
