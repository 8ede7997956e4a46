/** The load of the rolling upgrade. It records what each response said, outside the store. */
import { until } from '#support/wait'
import type { Release } from './previous-release.ts'
import type { Service } from './processes.ts'
import type { OldStore } from './stores.ts'

const CUSTOMERS = 3
const KEYS_PER_CUSTOMER = 8
/** Customers wait while the workers are this many jobs behind, so that a slow machine builds no large backlog. */
const MAX_BACKLOG = 100

export interface Placed {
  readonly id: string
  readonly key: string
  /** The release that has handled the request. */
  readonly origin: Release
  readonly generatedId: string
}

export class Customers {
  /** The processes that get the requests, in turn. */
  webs: readonly Service[]
  readonly orders: Placed[] = []
  readonly #store: OldStore
  readonly #lockFolder: string
  readonly #running: Promise<unknown>
  #isStopping = false

  constructor(store: OldStore, lockFolder: string, webs: readonly Service[]) {
    this.webs = webs
    this.#store = store
    this.#lockFolder = lockFolder
    this.#running = Promise.all(Array.from({ length: CUSTOMERS }, (_, customer) => this.#shop(customer)))
    this.#running.catch(() => {}) // `during` and `stop` report it
  }

  /** Waits for `work`, but rejects as soon as a request fails. */
  async during(work: Promise<unknown>): Promise<void> {
    await Promise.race([work, this.#running])
  }

  /** Waits until each customer has begun and finished another order, so that none still uses an earlier `webs`. */
  async keepOrdering(): Promise<void> {
    const seen = this.orders.length
    const countOf = (customer: number) =>
      this.orders.slice(seen).filter(({ id }) => id.startsWith(`${customer}-`)).length
    const haveOrdered = () => Array.from({ length: CUSTOMERS }, (_, i) => countOf(i)).every((n) => n >= 2)
    await this.during(until(haveOrdered, { what: 'more orders' }))
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#running
  }

  async #shop(customer: number): Promise<void> {
    for (let n = 0; !this.#isStopping; n++) {
      const [web, other] = [n, n + 1].map((turn) => this.webs[turn % this.webs.length]) as [Service, Service]
      const [id, key] = [`${customer}-${n}`, `${customer}-${Math.floor(n / 2) % KEYS_PER_CUSTOMER}`]
      // The customer repeats each request, at the other release if both are serving.
      const responses = [await web.order(id, key), await other.order(id, key)]
      if (responses.some((response) => response !== web.of))
        throw new Error(`the ${web.of} release got order ${id} first, but the responses were ${responses}`)
      await web.useLock(this.#lockFolder)
      this.orders.push({ id, key, origin: web.of, generatedId: await web.nextId() })
      if (n % 10 === 9) await this.#waitForWorkers()
    }
  }

  #waitForWorkers(): Promise<unknown> {
    return this.#store.waitFor(
      'the workers to catch up',
      (effects) => this.orders.length - effects.filter(({ kind }) => kind === 'job').length < MAX_BACKLOG,
    )
  }
}
