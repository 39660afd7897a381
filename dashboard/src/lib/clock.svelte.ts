import { createSubscriber } from 'svelte/reactivity';

const subscribe = createSubscriber((update) => {
  const timer = setInterval(update, 1000);
  return () => clearInterval(timer);
});

/** The time, which wakes its readers each second. */
export const clock = {
  get now(): number {
    subscribe();
    return Date.now();
  },
};
