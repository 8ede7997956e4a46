import { Socket } from 'node:net'
import pg from 'pg'

/** A pool that can hold back one round trip, so that a test can commit a competing write just before it. */
export class InterruptingPool implements AsyncDisposable {
  readonly pool: pg.Pool
  /** The number of round trips so far. */
  roundTrips = 0
  #interruption: { readonly at: number; readonly run: () => Promise<unknown> } | undefined

  constructor(connectionString: string) {
    this.pool = new pg.Pool({ connectionString, stream: () => this.#createSocket() }).on('error', () => {})
  }

  /**
   * Makes `call` again and again. The first time, `compete` runs before the call's first round trip, the second time
   * before its second, and so on. Returns the outcomes of the calls that were interrupted: a result, or the code of
   * an error. All functions receive the number of the try.
   */
  async atEachRoundTrip(steps: {
    prepare?(number: number): Promise<unknown>
    call(number: number): Promise<unknown>
    compete(number: number): Promise<unknown>
  }): Promise<unknown[]> {
    const outcomes: unknown[] = []
    for (let number = 0; ; number++) {
      await steps.prepare?.(number)
      const at = this.roundTrips + number
      this.#interruption = { at, run: () => steps.compete(number) }
      const outcome = await steps.call(number).catch((error) => error.code ?? error)
      this.#interruption = undefined
      if (this.roundTrips <= at) return outcomes
      outcomes.push(outcome)
    }
  }

  #createSocket(): Socket {
    const socket = new Socket()
    for (const method of ['_write', '_writev'] as const) {
      const send = (socket[method] as (...given: unknown[]) => void).bind(socket)
      socket[method] = (...given: unknown[]) => {
        if (this.roundTrips++ === this.#interruption?.at)
          void this.#interruption.run().then(() => send(...given))
        else send(...given)
      }
    }
    return socket
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.pool.end()
  }
}
