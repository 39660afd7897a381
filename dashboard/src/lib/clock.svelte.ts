import { createSubscriber } from 'svelte/reactivity';
import { nodeTime } from './time';

const subscribe = createSubscriber((update) => {
  const timer = setInterval(update, 1000);
  return () => clearInterval(timer);
});

/** The time, which wakes its readers each second. */
export const clock = {
  /** By the clock of the node. */
  get now(): number {
    return nodeTime(this.local);
  },
  /** By the clock of the browser. */
  get local(): number {
    subscribe();
    return Date.now();
  },
};
