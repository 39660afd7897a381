import { MediaQuery } from 'svelte/reactivity';
import { store, stored } from './storage';

const CHOICES = ['system', 'light', 'dark'] as const;
const systemIsDark = new MediaQuery('prefers-color-scheme: dark');

class Theme {
  choice = $state(CHOICES.find((it) => it === stored('localStorage', 'theme')) ?? 'system');
  readonly isDark = $derived(
    this.choice === 'system' ? systemIsDark.current : this.choice === 'dark',
  );

  constructor() {
    document.documentElement.dataset.theme = this.choice;
  }

  choose = (choice: (typeof CHOICES)[number]): void => {
    document.documentElement.dataset.theme = this.choice = choice;
    store('localStorage', 'theme', choice);
  };

  toggle = (): void => this.choose(this.isDark ? 'light' : 'dark');
}

export const theme = new Theme();
