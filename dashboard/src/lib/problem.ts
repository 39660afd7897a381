/** Why a request failed: the problem details of a node, or what the page has seen itself. */
export class Problem extends Error {
  constructor(
    /** The HTTP status, or 0 without a response. */
    readonly status: number,
    /** The node's code, or `unreachable`, `hidden` or `page`. */
    readonly code: string,
    readonly detail: string,
    /** True if a change may have had its effect. */
    readonly unknown = false,
  ) {
    super(detail);
  }

  static from(error: unknown): Problem {
    if (error instanceof Problem) return error;
    return new Problem(0, 'page', error instanceof Error ? error.message : String(error));
  }
}
