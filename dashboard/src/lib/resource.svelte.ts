import { untrack } from 'svelte';
import { Problem } from './problem';
import { nodeTime } from './time';

type Ask<T> = () => Promise<T> | undefined;

let freezes = 0;
/** For each resource, what shows the latest answer that a freeze has held back. */
// eslint-disable-next-line svelte/prefer-svelte-reactivity -- nothing is drawn from it
const held = new Map<object, () => void>();

/** Keeps all data on the screen as it is, until the returned function is called. */
export function freeze(): () => void {
  freezes++;
  return () => {
    freezes--;
    // Not within the teardown of an effect, where state has its former values.
    queueMicrotask(showHeld);
  };
}

function showHeld(): void {
  if (freezes) return;
  for (const show of held.values()) show();
  held.clear();
}

/** The latest answer to a question. A failure keeps the former answer, and `at` tells its age. */
export class Resource<T> {
  data = $state.raw<T>();
  problem = $state.raw<Problem>();
  loading = $state(false);

  #at = $state<number>();
  readonly #ask: Ask<T>;
  readonly #every: number | undefined;
  /** Counts the questions, so that a late answer to a former one is dropped. */
  #turn = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isFollowed = false;

  constructor(ask: Ask<T>, every?: number) {
    this.#ask = ask;
    this.#every = every;
  }

  /** When `data` arrived, by the clock of the node. */
  get at(): number | undefined {
    return this.#at === undefined ? undefined : nodeTime(this.#at);
  }

  /** Asks as long as the calling component exists, and anew when the state that the question reads changes. */
  follow(): this {
    $effect(() => {
      [this.data, this.problem, this.#at] = [undefined, undefined, undefined];
      this.#isFollowed = true;
      void this.#run();
      const wake = () => {
        if (this.#every && !document.hidden && !this.loading) void this.refresh();
      };
      document.addEventListener('visibilitychange', wake);
      return () => {
        this.#isFollowed = false;
        this.#turn++;
        held.delete(this);
        clearTimeout(this.#timer);
        document.removeEventListener('visibilitychange', wake);
      };
    });
    return this;
  }

  /** Asks again now, and keeps the former answer meanwhile. */
  refresh = async (): Promise<void> => {
    if (this.#isFollowed) await untrack(() => this.#run());
  };

  async #run(): Promise<void> {
    const turn = ++this.#turn;
    clearTimeout(this.#timer);
    try {
      const answer = this.#ask();
      this.loading = answer !== undefined;
      if (!answer) return;
      const data = await answer;
      if (turn !== this.#turn) return;
      const at = Date.now();
      const show = () => void ([this.data, this.#at] = [data, at]);
      this.problem = undefined;
      if (freezes && this.#at !== undefined) held.set(this, show);
      else show();
    } catch (error) {
      if (turn !== this.#turn) return;
      this.problem = Problem.from(error);
    }
    this.loading = false;
    if (this.#every) this.#timer = setTimeout(() => document.hidden || this.refresh(), this.#every);
  }
}

/** Asks every 2 s, or `every` ms, while the page is visible. */
export function poll<T>(ask: Ask<T>, every = 2000): Resource<T> {
  return new Resource(ask, every).follow();
}

/** Asks once. This is for scans, which cost a node too much to repeat. */
export function load<T>(ask: Ask<T>): Resource<T> {
  return new Resource(ask).follow();
}
