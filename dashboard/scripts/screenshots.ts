/**
 * Takes pictures, and prints what a test would complain about.
 *
 *     npm run screenshots -- [--out DIR] [--empty] [--wait SECONDS] [--url URL] [FRAGMENT[@800][@dark][@viewer]]…
 *
 * Without fragments it takes all screens, wide, narrow and dark. Without `--url`, which needs `ADMIN_TOKEN`, it
 * starts `order-saga`, and lets its traffic run for `--wait` seconds.
 */
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { launch, Tab, type Options } from '../tests/browser';
import { Cluster } from '../tests/cluster';
import { SCREENS } from '../tests/screens';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    out: { type: 'string', default: '.cache/screenshots' },
    empty: { type: 'boolean', default: false },
    wait: { type: 'string', default: '3' },
    url: { type: 'string' },
  },
});
const shots = positionals.length
  ? positionals.map((shot, at) => [String(at + 1), shot] as const)
  : Object.entries(SCREENS).flatMap(([name, fragment]) =>
      ['', '@800', '@dark'].map((variant) => [name + variant, fragment + variant] as const),
    );

const browser = await launch();
const cluster = values.url
  ? new Cluster([values.url.replace(/\/$/, '')], process.env.ADMIN_TOKEN ?? '')
  : await Cluster.start({ isEmpty: values.empty });
try {
  if (!values.url) await setTimeout(Number(values.wait) * 1000);
  for (const [name, shot] of shots) {
    const [, fragment = '', variant = ''] =
      /^(.*?)((?:@(?:\d+|dark|viewer|reader|nobody))*)$/.exec(shot) ?? [];
    const options: Options = {
      width: Number(/\d+/.exec(variant)?.[0] ?? 1440),
      dark: variant.includes('dark'),
      role: variant.includes('nobody')
        ? null
        : (['viewer', 'reader'] as const).find((it) => variant.includes(it)),
    };
    const path = join(values.out, `${name}.png`);
    const complaints = new Set<string>();
    for (const pseudo of variant ? [false] : [false, true]) {
      const tab = await Tab.open(browser, cluster, fragment, { ...options, pseudo });
      await tab.settle().catch(() => complaints.add('the view has no heading'));
      if (!pseudo) await tab.page.screenshot({ path });
      for (const complaint of await tab.complaints())
        complaints.add(complaint.replace(/[⟦⟧]/g, ''));
      await tab.page.context().close();
    }
    console.log([`${path}: ${fragment}`, ...complaints].join('\n  '));
  }
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
