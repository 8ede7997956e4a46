/**
 * Recognizes an `s.receive` that has lost a `Promise.race`. Nothing aborts such a call, so it takes the next signal, and a later
 * receive of that name waits in vain.
 *
 * A promise does not tell who still listens to it. A receive therefore counts as lost if
 * 1. the code has attached a handler to it, and has later gone on without its outcome, and
 * 2. it is still open, or its signal has led to no further call and the code has not used its promise since.
 *
 * Both depend only on the order of deliveries, so each replay decides alike. See timeline.ts.
 */
import type { Usage } from './code-promises.ts'
import type { Timeline } from './timeline.ts'

interface Receive {
  readonly name: string
  /** The path of its branch. */
  readonly path: string
  readonly usage: Usage
  /** The numbers of deliveries: the last one before the call, and its own. */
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

  /** Call it when the code of a branch makes a call or ends. */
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
