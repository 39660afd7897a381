// The state of one open drawing: its changes and their undo, its code, and the chosen run of a report.

import { download, t } from '../../lib';
import { checksOf } from './checks';
import { draftOf, saveDraft } from './drafts';
import * as tree from './drawing';
import type { Drawing, Kind, Part, Place } from './drawing';
import { functionOf } from './existing';
import { linesOf } from './lines';
import { moduleOf } from './module';
import { readReport, REPORT_BYTES_MAX, type FaultRun, type Report } from './report';

const UNDO_MAX = 100;

export class Editor {
  drawing = $state.raw<Drawing>({ name: '', body: { parts: [] } });
  /** The id of the chosen part. */
  chosen = $state<number>();
  /** What the next place gets: a new part of this kind, or the part with this id. */
  carried = $state<Kind | number>();
  /** The place whose menu is open, with its button. */
  menu = $state.raw<{ place: Place; button: HTMLElement }>();
  /** Counts the requests to type into the chosen part. */
  prompts = $state(0);
  isSaved = $state(true);
  /** The last change came from another tab. */
  isAdopted = $state(false);
  isTrying = $state(false);
  report = $state.raw<Report>();
  run = $state.raw<FaultRun>();
  /** Why the last file was refused. */
  refusal = $state<string>();

  #past = $state.raw<Drawing[]>([]);
  #future = $state.raw<Drawing[]>([]);
  /** The field of the last change. Further typing there belongs to the same undo. */
  #typed: string | undefined;
  /** The code when the report was read. */
  #reported = $state<string>();
  /** The draft as this tab has last read or saved it, in JSON. */
  #known: string | undefined;
  readonly #id: string;

  readonly part = $derived(tree.find(this.drawing, this.chosen));
  readonly isReadOnly = $derived(this.drawing.existing?.text === null);
  readonly module = $derived(this.drawing.existing ? undefined : moduleOf(this.drawing));
  readonly code = $derived(this.#function());
  readonly lines = $derived(linesOf(this.#function(this.chosen)));
  readonly checks = $derived(checksOf(this.drawing, this.code));
  /** A new module with errors would not compile, or would pause. */
  readonly isBroken = $derived(this.module !== undefined && this.checks.some((it) => it.isError));
  readonly isReportOld = $derived(this.#reported !== (this.module?.text ?? this.code));
  readonly canUndo = $derived(this.#past.length > 0);
  readonly canRedo = $derived(this.#future.length > 0);

  constructor(id: string, drawing: Drawing) {
    this.#id = id;
    this.#known = JSON.stringify(draftOf(id));
    this.drawing = drawing;
  }

  #function(chosen?: number): string {
    const { body, existing } = this.drawing;
    return existing ? functionOf(body, existing, chosen) : moduleOf(this.drawing, chosen).function;
  }

  /** Shows the draft if another tab has changed it, and returns whether it has. Undo goes back. */
  adopt = (): boolean => {
    const draft = draftOf(this.#id);
    const text = JSON.stringify(draft);
    if (!draft || text === this.#known) return false;
    if (!this.isAdopted) this.#past = [...this.#past, this.drawing].slice(-UNDO_MAX);
    [this.drawing, this.#known, this.isAdopted] = [draft, text, true];
    [this.#future, this.#typed, this.carried, this.menu] = [[], undefined, undefined, undefined];
    return true;
  };

  #show(drawing: Drawing): void {
    [this.drawing, this.isAdopted] = [drawing, false];
    // A suspended tab misses the events of the storage.
    if (this.adopt()) return;
    const isOriginal = this.code === drawing.existing?.text;
    this.isSaved = saveDraft(this.#id, isOriginal ? undefined : drawing) || isOriginal;
    this.#known = JSON.stringify(draftOf(this.#id));
  }

  replace(drawing: Drawing, field?: string): void {
    if (!field || field !== this.#typed)
      this.#past = [...this.#past, this.drawing].slice(-UNDO_MAX);
    [this.#future, this.#typed] = [[], field];
    this.#show(drawing);
  }

  change(apply: (drawing: Drawing) => void, field?: string): void {
    if (this.isReadOnly) return;
    const drawing = structuredClone(this.drawing);
    apply(drawing);
    this.replace(drawing, field);
  }

  set(id: number, fields: Partial<Part>): void {
    const isTyped = Object.entries(fields).every(
      ([key, it]) => typeof it === 'string' && key !== 'kind',
    );
    const field = isTyped ? `${id} ${Object.keys(fields).join()}` : undefined;
    this.change((drawing) => Object.assign(tree.find(drawing, id) ?? {}, fields), field);
  }

  undo = (): void => {
    const last = this.#past.at(-1);
    if (!last) return;
    [this.#past, this.#future] = [this.#past.slice(0, -1), [...this.#future, this.drawing]];
    this.#typed = undefined;
    this.#show(last);
  };

  redo = (): void => {
    const next = this.#future.at(-1);
    if (!next) return;
    [this.#past, this.#future] = [[...this.#past, this.drawing], this.#future.slice(0, -1)];
    this.#show(next);
  };

  /** Puts a new part of a kind, or the part with an id, at `place`. */
  put(what: Kind | number, place: Place): void {
    [this.carried, this.menu] = [undefined, undefined];
    if (typeof what === 'number') return this.change((drawing) => tree.move(drawing, what, place));
    const name = (kind: Kind) => t(`designer.name.${kind as 'call'}`);
    const part = tree.create(this.drawing, what, name);
    this.change((drawing) => tree.insert(drawing, place, part));
    // The first thing to say about a race is what it waits for.
    this.prompt(part.lanes[0]?.head ?? part);
  }

  /** Adds a part after the chosen one, or else at the last place of the body. */
  append(kind: Kind): void {
    const { drawing } = this;
    const owner = tree
      .partsOf(drawing.body)
      .find(({ lanes }) => lanes.some(({ head }) => head && head === this.part));
    const anchor = owner ?? this.part;
    const place = anchor && tree.placeOf(drawing, anchor.id);
    const lane = place && tree.laneAt(drawing, place);
    if (place && lane && tree.isOpen(lane, place.index + 1)) {
      return this.put(kind, { ...place, index: place.index + 1 });
    }
    let index = drawing.body.parts.length;
    while (!tree.isOpen(drawing.body, index)) index--;
    this.put(kind, { owner: 0, lane: 0, index });
  }

  remove(part: Part): void {
    if (tree.isMovable(this.drawing, part)) this.change((drawing) => tree.remove(drawing, part.id));
  }

  /** Chooses a part, and moves the focus to its first field. */
  prompt(part: Part): void {
    this.chosen = part.id;
    this.prompts++;
  }

  compensate(part: Part): void {
    this.chosen = part.id;
    if (this.drawing.existing) return;
    this.set(part.id, { compensation: t('designer.name.compensation', { name: part.name }) });
  }

  download = (): void => {
    if (!this.module) return;
    download(`${this.module.name}.rs`, this.module.text);
    const drawing = structuredClone(this.drawing);
    for (const part of tree.partsOf(drawing.body)) part.released = part.name;
    this.#show(drawing);
    this.isTrying = true;
  };

  async read(file: File): Promise<void> {
    const text = file.size > REPORT_BYTES_MAX ? '' : await file.text().catch(() => '');
    const report = readReport(text);
    this.isTrying = true;
    if (!report) {
      this.refusal = t('designer.report.invalid', { file: file.name });
    } else if (report.command !== this.drawing.name) {
      this.refusal = t('designer.report.other', { file: file.name, command: report.command });
    } else {
      [this.report, this.run, this.refusal] = [report, report.runs[0], undefined];
      this.#reported = this.module?.text ?? this.code;
    }
  }
}
