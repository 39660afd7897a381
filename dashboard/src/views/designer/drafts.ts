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

/** The drafts while the browser refuses to store them. */
let unsaved: string | undefined;

export function drafts(): Draft[] {
  try {
    const all = JSON.parse(unsaved ?? stored('localStorage', KEY) ?? '[]') as Draft[];
    return all.filter(({ drawing }) => partsOf(drawing.body) && typeof drawing.name === 'string');
  } catch {
    return [];
  }
}

/** Saves a draft, or removes it. Returns false if the browser has refused. */
export function saveDraft(id: string, drawing: Drawing | undefined): boolean {
  const others = drafts().filter((draft) => draft.id !== id);
  const text = JSON.stringify(drawing ? [{ id, drawing, at: Date.now() }, ...others] : others);
  store('localStorage', KEY, text);
  unsaved = stored('localStorage', KEY) === text ? undefined : text;
  return unsaved === undefined;
}
