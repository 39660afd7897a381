/** Sagas for the flows and the scripts. */
import type { Page } from 'playwright-core';
import type { Schemas } from '../src/lib/view';
import { STUCK, until, type Cluster } from './cluster';

/** The last step of the run of `fakeLongRun`. */
export const LONG_RUN = '#/sagas/run?command=long&key=k&step=9999';

/** Waits until all the example's sagas are stuck. The flows leave them so. */
export function stuck(cluster: Cluster) {
  return until(async () => {
    const { items } = await cluster.ask<Schemas['CatgaSagaPage']>(
      'GET',
      '/cluster/sagas?state=stuck',
    );
    return items.length === STUCK ? items : undefined;
  });
}

/** Lets `page` find a run of 10,000 steps, which are copies of a real one. */
export async function fakeLongRun(cluster: Cluster, page: Page): Promise<void> {
  const [saga] = await stuck(cluster);
  const run = await cluster.ask<Schemas['CatgaSagaRun']>(
    'GET',
    `/cluster/sagas/order.place/${saga?.key}?principal=${saga?.principal}`,
  );
  const steps = Array.from({ length: 10_000 }, (_, index) => ({
    ...run.steps[0],
    name: `step-${index}`,
    firstVersion: 2 * index,
    lastVersion: 2 * index + 1,
    compensationBegan: undefined,
  }));
  await page.route(/\/sagas\/long\//, (route) =>
    route.fulfill({ json: { ...run, steps, cause: undefined } }),
  );
}

/**
 * Puts a page with only `streams` before the next search. No search of `page` is complete: that depends on the speed
 * of the node, and would open its only match.
 */
export async function fakeFirstPage(
  page: Page,
  streams: object[],
  sends: string[] = [],
): Promise<void> {
  await page.route(/history\/find/, async (route) => {
    const url = route.request().url().replace('from=fake', 'from=');
    const found = (await (await route.fetch({ url })).json()) as Schemas['CatgaFoundIds'];
    await route.fulfill({ json: { ...found, complete: false } });
  });
  const json = { streams, sagas: [], sends, events: [], examined: 9, next: 'fake' };
  await page.route(/history\/find/, (route) => route.fulfill({ json }), { times: 1 });
}
