import { Child, programOf } from '../process/child.ts'
import type { CoordinatorConfig, FromCoordinator } from './coordinator.ts'
import type { Order } from './orders.ts'

const PROGRAM = programOf(import.meta.url, './coordinator')
const IN_FLIGHT_MAX = 8
const STOP_MS = 5_000

interface Coordinator {
  readonly incarnation: number
  readonly child: Child<CoordinatorConfig, Order, FromCoordinator>
  readonly inFlight: Set<string>
}

export interface Answered {
  readonly placed: string[]
  refused: number
  failed: number
  /** Orders whose coordinator was killed before it responded. */
  unanswered: number
  kills: number
}

/** Distributes orders among coordinator processes, and restarts killed coordinators. */
export class Coordinators {
  readonly answered: Answered = { placed: [], refused: 0, failed: 0, unanswered: 0, kills: 0 }
  readonly #config: (index: number, incarnation: number) => CoordinatorConfig
  readonly #orders: Order[]
  readonly #running = new Map<number, Coordinator>()
  /**
   * True after all coordinators have become ready. Orders are not distributed before that, because the
   * coordinator that starts first could receive all of them.
   */
  #begun = false
  readonly #done: Promise<void>
  #finish!: () => void
  #fail!: (error: Error) => void

  constructor(
    count: number,
    orders: readonly Order[],
    config: (index: number, incarnation: number) => CoordinatorConfig,
  ) {
    this.#config = config
    this.#orders = [...orders]
    this.#done = new Promise((resolve, reject) => {
      this.#finish = resolve
      this.#fail = reject
    })
    this.#done.catch(() => {})
    for (let index = 0; index < count; index++) this.#start(index, 1)
  }

  /** Resolves when every order has received a response or was interrupted by a kill. */
  get done(): Promise<void> {
    return this.#done
  }

  /** Kills coordinator `index` if it has orders in flight, unless `isSpared` returns true. */
  kill(index: number, isSpared: (index: number, incarnation: number) => boolean): void {
    const running = this.#running.get(index)
    if (running === undefined || isSpared(index, running.incarnation)) return
    if (running.child.isReady && running.inFlight.size > 0) running.child.kill()
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#running.values()].map(({ child }) => child.stop(STOP_MS)))
  }

  #start(index: number, incarnation: number): void {
    const running: Coordinator = { incarnation, child: new Child(PROGRAM, this.#fail), inFlight: new Set() }
    this.#running.set(index, running)
    running.child.start({
      name: `coordinator ${index + 1}`,
      config: this.#config(index, incarnation),
      onMessage: (message) => {
        if (message.kind === 'answer') this.#count(running, message)
        if (this.#begun) this.#handOut(running)
        else this.#begin()
      },
      onEnd: (killed) => {
        this.answered.unanswered += running.inFlight.size
        running.inFlight.clear()
        if (!killed) return
        this.answered.kills += 1
        this.#start(index, incarnation + 1)
        this.#finishIfDone()
      },
    })
  }

  #begin(): void {
    const all = [...this.#running.values()]
    if (!all.every(({ child }) => child.isReady)) return
    this.#begun = true
    for (const one of all) this.#handOut(one)
  }

  #count({ inFlight }: Coordinator, { id, outcome }: FromCoordinator & { kind: 'answer' }): void {
    inFlight.delete(id)
    if (outcome === 'placed') this.answered.placed.push(id)
    else if (outcome === 'refused') this.answered.refused += 1
    else this.answered.failed += 1
  }

  #handOut({ child, inFlight }: Coordinator): void {
    while (inFlight.size < IN_FLIGHT_MAX) {
      const order = this.#orders.shift()
      if (order === undefined) break
      inFlight.add(order.id)
      child.send(order)
    }
    this.#finishIfDone()
  }

  #finishIfDone(): void {
    const busy = [...this.#running.values()].some(({ inFlight }) => inFlight.size > 0)
    if (this.#orders.length === 0 && !busy) this.#finish()
  }
}
