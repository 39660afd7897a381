// Keeps drawings in this browser.

import { store, stored } from '../../lib/storage';
import { partsOf, type Drawing } from './drawing';

/** The number changes with the shape of `Drawing`. */
const KEY = 'drafts-1';

export interface Draft {
  id: string;
  drawing: Drawing;
  /** When it last changed. */
  at: number;
}

/** The draft of an existing saga has this id. */
export const draftOfSaga = (command: string) => `saga ${command}`;

/** The changes that the browser has refused to store, by the id of their draft. */
const unsaved = new Map<string, Draft | undefined>();

export function drafts(): Draft[] {
  const own = [...unsaved.values()].filter((draft) => draft !== undefined);
  return [...own.reverse(), ...storedDrafts().filter(({ id }) => !unsaved.has(id))];
}

export const draftOf = (id: string) => drafts().find((draft) => draft.id === id)?.drawing;

function storedDrafts(): Draft[] {
  try {
    const all = JSON.parse(stored('localStorage', KEY) ?? '[]') as Draft[];
    return all.filter(({ drawing }) => partsOf(drawing.body) && typeof drawing.name === 'string');
  } catch {
    return [];
  }
}

/** Saves a draft, or removes it. Returns false if the browser has refused. */
export function saveDraft(id: string, drawing: Drawing | undefined): boolean {
  unsaved.set(id, drawing && { id, drawing, at: Date.now() });
  const text = JSON.stringify(drafts());
  store('localStorage', KEY, text);
  if (stored('localStorage', KEY) === text) unsaved.clear();
  return unsaved.size === 0;
}
