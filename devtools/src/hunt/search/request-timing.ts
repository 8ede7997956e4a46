import { type Action, digest, TRAIL_MS } from '../model.ts'

/** The bounds of `RequestTiming.maxSilenceMs`. */
const SILENCE_MS = { min: 400, max: 5_000 }

/**
 * Learns how long to wait for a request's next statement. It tracks each *kind* of request separately: those with the
 * same route, status and written tables. Methods without an `action` parameter refer to the most recent request.
 */
export class RequestTiming {
  /** True if each request runs in a forked process that ends with the response, so that no statement can follow. */
  endsWithResponse = false
  #kind = ''
  /** For each kind of request, whether it sends statements after its response. */
  #sendsLateStatements = new Map<string, boolean>()
  /** For each kind of request, its longest pause between statements while no other request was running. */
  readonly #usualSilenceMs = new Map<string, number>()

  /** How long to wait for statements that follow the response. */
  lateStatementTimeoutMs(action: Action): number {
    return this.endsWithResponse || this.#sendsLateStatements.get(kindOf(action)) === false ? 0 : TRAIL_MS
  }

  /** A request that is silent for longer is assumed to wait for a lock in another server, such as Redis. */
  get maxSilenceMs(): number {
    return Math.min(SILENCE_MS.max, SILENCE_MS.min + 2 * (this.#usualSilenceMs.get(this.#kind) ?? 0))
  }

  /**
   * Shares with `other` the knowledge of which requests send SQL after their response. Both application instances run
   * the same code, so it only has to be learned once.
   */
  shareLateStatementsWith(other: RequestTiming): void {
    this.#sendsLateStatements = other.#sendsLateStatements
  }

  begin(action: Action): void {
    this.#kind = kindOf(action)
  }

  noteUsualSilence(silentMs: number): void {
    this.#usualSilenceMs.set(this.#kind, Math.max(this.#usualSilenceMs.get(this.#kind) ?? 0, silentMs))
  }

  noteLateStatement(): void {
    this.#sendsLateStatements.set(this.#kind, true)
  }

  /**
   * Call this when a request has finished. If it sent no SQL after its response, later runs will not wait for any. A
   * run with an unexpected `status` is ignored, because a rejected request may skip that late work.
   */
  end(action: Action, status: number): void {
    const kind = kindOf(action)
    if (!this.#sendsLateStatements.has(kind) && status === action.status)
      this.#sendsLateStatements.set(kind, false)
  }
}

function kindOf({ name, status, writes }: Action): string {
  return digest([name, status, writes])
}
