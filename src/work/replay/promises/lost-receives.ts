/**
 * Recognizes an `s.receive` that has lost a `Promise.race`. Nothing aborts such a call, so it takes the next signal,
 * and a later receive of that name never gets it.
 *
 * There is no way to find out whether any code is still awaiting a promise. A receive is therefore considered
 * lost if both of these conditions are met:
 * 1. The code has attached a handler to its promise, and has later continued without its outcome.
 * 2. The receive is either still waiting, or has received a signal to which the code has not reacted: the
 *    code made no call in response, and has not used the promise since.
 *
 * Both depend only on the order in which the code receives outcomes, so each replay reaches the same
 * conclusion. See timeline.ts.
 */

import type { Timeline } from '../timeline.ts'
import type { Usage } from './code-promises.ts'

interface Receive {
  readonly name: string
  /** The path of its branch. */
  readonly path: string
  readonly usage: Usage
  /**
   * Outcomes are numbered as the code receives them. This is the number of the last outcome before the call
   * was made. `deliveredAs` is the number of the call's own outcome.
   */
  readonly madeAfter: number
  deliveredAs?: number
  isOvertaken: boolean
}

export class LostReceives {
  readonly #receives = new Set<Receive>()

  add(timeline: Timeline, call: Pick<Receive, 'name' | 'path' | 'usage'>, outcome: Promise<unknown>): void {
    const receive: Receive = { ...call, madeAfter: timeline.lastDelivered, isOvertaken: false }
    this.#receives.add(receive)
    outcome.then(
      () => {
        receive.deliveredAs = timeline.lastDelivered
        if (receive.isOvertaken) receive.usage.onUse = () => this.#receives.delete(receive)
        else this.#receives.delete(receive)
      },
      () => this.#receives.delete(receive),
    )
  }

  /** Records that the code of the branch `path` has moved on. Call it when that code makes a call or ends. */
  noteProgress(timeline: Timeline, path: string): void {
    const { lastDelivered } = timeline
    for (const receive of this.#receives) {
      if (receive.deliveredAs === lastDelivered) this.#receives.delete(receive)
      if (receive.path === path && receive.usage.isUsed && receive.madeAfter < lastDelivered)
        receive.isOvertaken = true
    }
  }

  has(name: string): boolean {
    return [...this.#receives].some((receive) => receive.isOvertaken && receive.name === name)
  }
}
