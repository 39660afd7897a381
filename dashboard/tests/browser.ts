/** Chromium, and a tab that records what no page may do. */
import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import axe from 'axe-core';
import { chromium, type Browser, type Page } from 'playwright-core';
import type { Cluster } from './cluster';

export interface Options {
  /** The role of a new pass, `operator` by default; `null` for no pass. */
  role?: 'viewer' | 'reader' | 'operator' | null;
  /** The address of the node, or of a proxy before it. */
  base?: string;
  width?: number;
  /** The time zone of the browser. */
  zone?: string;
  dark?: boolean;
  /** Uses the pseudo-language, and reports the texts that it does not change. */
  pseudo?: boolean;
  /** True if the flow makes requests fail, which the browser reports in its console. */
  failures?: boolean;
}

const POLICY =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; connect-src 'self'; " +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

export function launch(): Promise<Browser> {
  // The first has no user interface, which the others draw for each flow.
  const names = ['chromium-headless-shell', 'chromium', 'chromium-browser', 'google-chrome'];
  const dirs = [
    process.env.CHROMIUM_BIN ?? '',
    ...(process.env.PATH ?? '').split(delimiter),
  ].filter(Boolean);
  const executablePath = dirs
    .flatMap((dir) => names.map((name) => join(dir, name)))
    .find(existsSync);
  if (!executablePath)
    throw new Error(
      'Chromium is not in the path; install it, or set CHROMIUM_BIN to its directory',
    );
  return chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic'] });
}

export class Tab {
  readonly #complaints: string[] = [];
  /** All answers of the node, whose words are data and no stray text. */
  #answers = '';
  #pending = 0;

  private constructor(
    readonly page: Page,
    readonly options: Options,
  ) {}

  static async open(
    browser: Browser,
    cluster: Cluster,
    fragment: string,
    options: Options,
  ): Promise<Tab> {
    const { role = 'operator', base = cluster.nodes[0] ?? '', width = 1440 } = options;
    const context = await browser.newContext({
      viewport: { width, height: 900 },
      hasTouch: width < 600,
      timezoneId: options.zone,
      colorScheme: options.dark ? 'dark' : 'light',
      locale: options.pseudo ? 'en-XA' : 'en-US',
    });
    context.setDefaultTimeout(60_000);
    const tab = new Tab(await context.newPage(), options);
    tab.#watch([base, ...cluster.nodes].map((url) => new URL(url).origin));
    // A build of the page can be tried without compiling the node that would embed it.
    const files = process.env.DASHBOARD_FILES;
    if (files) {
      await context.route(/\/cluster\/dashboard\/[\w.]*$/, (route) => {
        const path = join(files, route.request().url().split('/').pop() || 'index.html');
        return route.fulfill({ path, headers: { 'Content-Security-Policy': POLICY } });
      });
    }
    const pass = role
      ? `${fragment.includes('?') ? '&' : '?'}pass=${(await cluster.pass(role)).pass}`
      : '';
    await tab.page.goto(`${base}/cluster/dashboard/${fragment}${pass}`);
    return tab;
  }

  #watch(origins: string[]): void {
    const { page } = this;
    page.on('pageerror', (error) => this.#complaints.push(`exception: ${error.stack}`));
    page.on('console', (message) => {
      const isExpected =
        this.options.failures && message.text().startsWith('Failed to load resource');
      if (message.type() === 'error' && !isExpected) {
        this.#complaints.push(`console: ${message.text()} ${message.location().url}`);
      }
    });
    page.on('request', (request) => {
      this.#pending++;
      if (!origins.includes(new URL(request.url()).origin))
        this.#complaints.push(`foreign request: ${request.url()}`);
    });
    page.on('requestfailed', () => this.#pending--);
    page.on('requestfinished', async (request) => {
      if (this.options.pseudo && request.resourceType() === 'fetch') {
        const text = await request
          .response()
          .then((it) => it?.text())
          .catch(() => '');
        this.#answers += text ?? '';
      }
      this.#pending--;
    });
  }

  /** Waits until the view has its heading and its answers. */
  async settle(): Promise<void> {
    await this.page.locator('h1').first().waitFor({ state: 'attached' });
    const frame = () =>
      this.page.evaluate('document.fonts.ready.then(() => new Promise(requestAnimationFrame))');
    for (let quiet = 0, end = Date.now() + 30_000; quiet < 3 && Date.now() < end; await frame()) {
      quiet = this.#pending > 0 ? 0 : quiet + 1;
    }
  }

  /** What has gone wrong since the last call, and what is wrong with the page now. */
  async complaints(accessibility = true): Promise<string[]> {
    if (this.page.isClosed()) return this.#complaints.splice(0);
    const found = [
      ...(accessibility ? await this.#violations() : []),
      ...(this.options.pseudo ? await this.#strayTexts() : []),
    ];
    return [...this.#complaints.splice(0), ...found];
  }

  async #violations(): Promise<string[]> {
    if (!(await this.page.evaluate('"axe" in window'))) await this.page.evaluate(axe.source);
    const options = {
      resultTypes: ['violations'],
      preload: false,
      runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa'],
    };
    const violations = await this.page.evaluate<axe.Result[]>(
      `axe.run(${JSON.stringify(options)}).then((it) => it.violations)`,
    );
    return violations.flatMap(({ id, nodes }) =>
      nodes
        .slice(0, 3)
        .map((node) => `axe ${id}: ${node.html.slice(0, 200)} ${node.failureSummary}`),
    );
  }

  async #strayTexts(): Promise<string[]> {
    const text = await this.page.evaluate(() => {
      const body = document.body.cloneNode(true) as HTMLElement;
      for (const data of body.querySelectorAll(
        'code, pre, kbd, textarea, noscript, [translate=no]',
      )) {
        data.replaceWith(data.textContent?.replace(/[^⟦⟧]/g, '') ?? '');
      }
      const labels = Array.from(body.querySelectorAll('*'), (element) => {
        element.before(' ');
        return ['aria-label', 'title', 'placeholder', 'alt'].map((name) =>
          element.getAttribute(name),
        );
      });
      return [body.textContent, ...labels.flat()].join(' ');
    });
    let depth = 0;
    const outside = text.split(/([⟦⟧])/).filter((piece) => {
      depth += Number(piece === '⟦') - Number(piece === '⟧');
      return depth === 0;
    });
    const words = new Set(outside.join(' ').match(/\p{L}{3,}/gu));
    const strays = [...words].filter((word) => !this.#answers.includes(word));
    const unfilled = text.match(/\{\w+\}(?=[^⟦]*⟧)/g) ?? [];
    return [
      ...strays.map((word) => `stray text: ${word}`),
      ...unfilled.map((name) => `missing parameter: ${name}`),
    ];
  }
}
