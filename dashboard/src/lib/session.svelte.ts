import { change, credential, get, Problem, revoke } from './client';
import { onStored, store, stored } from './storage';
import type { Schemas } from './view';

const ROLES = ['viewer', 'reader', 'operator'] as const;
export type Role = (typeof ROLES)[number];

/** The pass of this tab, and what the node says about it and about itself. */
class Session {
  pass = $state<string>();
  /** The answer of `/cluster/whoami`, with `traceUrl`, `links` and `hiddenPaths`. */
  who = $state.raw<Schemas['CatgaWhoAmI']>();
  /** Why there is no pass, or no answer about it. */
  problem = $state.raw<Problem>();
  /** True if the pass outlasts the tab. */
  isRemembered = $state(false);
  /** The last logout, and the passes whose end the node has not confirmed. Only that of this tab has an id. */
  logout = $state.raw<{
    state: 'running' | 'done' | 'failed';
    left: { id?: string; problem: Problem }[];
  }>();

  readonly role: Role = $derived(this.who?.role ?? 'viewer');
  /** The name of the binary, for command lines. */
  readonly program: string = $derived(this.who?.program ?? 'catga');
  readonly node: string = $derived(this.who?.node ?? '');

  /** The mark of the browser's last logout at the time when this tab got its pass. */
  #mark: string | undefined;

  constructor() {
    credential.onRejected = (problem) => this.end(problem);
    const own = stored('sessionStorage', 'pass');
    this.#mark = stored(own ? 'sessionStorage' : 'localStorage', 'logout');
    this.#use(own ?? stored('localStorage', 'pass'));
    this.#followLogout();
    onStored('logout', this.#followLogout);
    // Back may restore the page without loading it.
    addEventListener('pageshow', this.#followLogout);
  }

  may(role: Role): boolean {
    return ROLES.indexOf(this.role) >= ROLES.indexOf(role);
  }

  begin = (pass: string): void => {
    if (pass === this.pass) return;
    // Anything else could not be sent in a header.
    if (!/^[!-~]{1,256}$/.test(pass)) return this.end(new Problem(401, 'pass-unknown', ''));
    this.#mark = stored('localStorage', 'logout');
    store('sessionStorage', 'logout', this.#mark);
    store('sessionStorage', 'pass', pass);
    this.#use(pass);
  };

  /** Asks for a pass as the caller that a proxy or the program has authenticated. */
  signOn = async (): Promise<void> => {
    try {
      this.begin((await change<Schemas['CatgaNewPass']>('POST', '/cluster/passes')).pass);
    } catch (error) {
      this.problem = Problem.from(error);
    }
  };

  /** Logs out here. Each other tab follows as soon as it has this page loaded. */
  logOut = (): Promise<void> => {
    const kept = stored('localStorage', 'pass');
    store('localStorage', 'pass', undefined);
    const left = this.#leave(kept);
    store('localStorage', 'logout', String(Date.now()));
    return left;
  };

  /** Follows a logout of another tab. A pass that is kept now is from a later login, and stays. */
  #followLogout = (): void => {
    const mark = stored('localStorage', 'logout');
    if (this.pass && mark && mark !== this.#mark) void this.#leave();
  };

  /** Forgets the pass of this tab, and revokes it and `kept`, since the browser's history keeps their links. */
  async #leave(kept?: string): Promise<void> {
    const passes = [
      { pass: this.pass, id: this.who?.passId ?? undefined },
      { pass: kept === this.pass ? undefined : kept },
    ];
    this.end();
    const running = (this.logout = { state: 'running', left: [] });
    const answers = passes.map(async ({ pass, id }) => {
      const problem = pass && (await revoke(pass).then(() => undefined, Problem.from));
      return !problem || ['pass-revoked', 'pass-expired'].includes(problem.code)
        ? []
        : [{ id, problem }];
    });
    const left = (await Promise.all(answers)).flat();
    if (this.logout === running) this.logout = { state: left.length ? 'failed' : 'done', left };
  }

  end(problem?: Problem): void {
    store('sessionStorage', 'pass', undefined);
    this.remember(false);
    this.#use(undefined);
    this.problem = problem;
  }

  remember(wanted: boolean): void {
    if (wanted || stored('localStorage', 'pass') === this.pass) {
      store('localStorage', 'pass', wanted ? this.pass : undefined);
    }
    this.isRemembered = wanted;
  }

  refresh = async (): Promise<void> => {
    const { pass } = credential;
    if (!pass) return;
    try {
      const who = await get<Schemas['CatgaWhoAmI']>('/cluster/whoami');
      // An equal answer must not make the views ask again.
      if (pass === this.pass && JSON.stringify(who) !== JSON.stringify(this.who)) this.who = who;
    } catch (error) {
      if (pass === this.pass) this.problem = Problem.from(error);
    }
  };

  #use(pass: string | undefined): void {
    credential.pass = this.pass = pass;
    this.who = this.problem = this.logout = undefined;
    this.isRemembered = pass !== undefined && stored('localStorage', 'pass') === pass;
  }
}

export const session = new Session();
