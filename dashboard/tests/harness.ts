/** One browser and one cluster for all flows of a process. */
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { after, test } from 'node:test';
import type { Browser, Page } from 'playwright-core';
import { launch, Tab, type Options } from './browser';
import { Cluster } from './cluster';

export { STUCK, until } from './cluster';

export interface Tools {
  cluster: Cluster;
  /** Opens a fragment in a new browser profile, by default with the pass of an operator. */
  open: (fragment: string, options?: Options) => Promise<Page>;
  /** Waits for the view of `page`, and fails as the end of a flow does. */
  check: (page: Page, options?: { accessibility?: boolean }) => Promise<void>;
}

let started: [Promise<Browser>, Promise<Cluster>] | undefined;

after(async () => {
  await Promise.allSettled([
    started?.[0].then((it) => it.close()),
    started?.[1].then((it) => it.stop()),
  ]);
});

/** A test that also fails at a console error, a request to another host or a violation of accessibility. */
export function flow(name: string, run: (tools: Tools) => Promise<void>): void {
  void test(name, { timeout: 240_000 }, async () => {
    started ??= [launch(), Cluster.start()];
    const [browser, cluster] = await Promise.all(started);
    const tabs = new Map<Page, Tab>();
    const open = async (fragment: string, options: Options = {}) => {
      const tab = await Tab.open(browser, cluster, fragment, options);
      tabs.set(tab.page, tab);
      return tab.page;
    };
    const check = async (page: Page, { accessibility = true } = {}) => {
      if (!page.isClosed()) await tabs.get(page)?.settle();
      assert.deepEqual(await tabs.get(page)?.complaints(accessibility), [], `at ${page.url()}`);
    };
    try {
      await run({ cluster, open, check });
      for (const page of tabs.keys()) await check(page);
    } catch (error) {
      mkdirSync('.cache/failed', { recursive: true });
      const path = `.cache/failed/${name.replace(/\W+/g, '-')}.png`;
      await [...tabs.keys()]
        .pop()
        ?.screenshot({ path })
        .then(
          () => console.error(`see ${path}`),
          () => {},
        );
      throw error;
    } finally {
      for (const page of tabs.keys()) await page.context().close();
    }
  });
}
