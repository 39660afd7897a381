import type { Component } from 'svelte';
import type { IconName } from '../ui/icons';
import type { components } from './schema';
import type { Role } from './session.svelte';
import type { TextKey } from './text';

/** The schemas of the node's OpenAPI document. */
export type Schemas = components['schemas'];

export type Tone = 'plain' | 'accent' | 'good' | 'warn' | 'bad' | 'undo';

/** The default export of `views/NAME/view.ts`, which is shown at `#/NAME`. */
export interface View {
  title: TextKey;
  icon: IconName;
  component: Component;
  /** The least role that can use it; by default `viewer`. */
  role?: Role;
  /** The number beside its link in the navigation. */
  count?: () => { value: number; tone: Tone } | undefined;
}
