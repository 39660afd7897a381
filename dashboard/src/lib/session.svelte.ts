import { change, credential, get, Problem } from './client';
import { store, stored } from './storage';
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
  /** The last logout, and whether the node has revoked its pass. */
  logout = $state.raw<{ state: 'running' | 'done' | 'failed'; id: string; problem?: Problem }>();

  readonly role: Role = $derived(this.who?.role ?? 'viewer');
  /** The name of the binary, for command lines. */
  readonly program: string = $derived(this.who?.program ?? 'catga');
  readonly node: string = $derived(this.who?.node ?? '');

  constructor() {
    credential.onRejected = (problem) => this.end(problem);
    this.#use(stored('sessionStorage', 'pass') ?? stored('localStorage', 'pass'));
  }

  may(role: Role): boolean {
    return ROLES.indexOf(this.role) >= ROLES.indexOf(role);
  }

  begin = (pass: string): void => {
    if (pass === this.pass) return;
    // Anything else could not be sent in a header.
    if (!/^[!-~]{1,256}$/.test(pass)) return this.end(new Problem(401, 'pass-unknown', ''));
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

  /** Forgets the pass, and revokes it, since the browser's history keeps its link. */
  logOut = async (): Promise<void> => {
    const [id, revoked] = [this.who?.passId ?? 'ID', change('POST', '/cluster/logout')];
    this.end();
    const running = (this.logout = { state: 'running', id });
    const problem = await revoked.then(() => undefined, Problem.from);
    if (this.logout !== running) return;
    const hasEnded = !problem || ['pass-revoked', 'pass-expired'].includes(problem.code);
    this.logout = hasEnded ? { state: 'done', id } : { state: 'failed', id, problem };
  };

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
