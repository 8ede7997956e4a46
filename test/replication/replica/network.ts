import type { Member } from './world.ts'

export interface NetworkOptions {
  readonly random: () => number
  readonly duplicate: number
  readonly lose: number
  /** The maximum delay of a message, in calls of `step`. */
  readonly delayMax: number
}

interface InFlight<M> {
  readonly from: Member
  readonly to: Member
  readonly message: M
  readonly due: number
}

/** A simulated network that delays, duplicates, reorders and drops messages. A seed makes it repeatable. */
export class Network<M> {
  readonly #options: NetworkOptions
  #inFlight: InFlight<M>[] = []
  #cut = new Set<string>()
  #step = 0

  constructor(options: NetworkOptions) {
    this.#options = options
  }

  send(from: Member, to: Member, message: M): void {
    const { random, duplicate, lose, delayMax } = this.#options
    if (random() < lose) return
    const copies = random() < duplicate ? 2 : 1
    for (let i = 0; i < copies; i++) {
      this.#inFlight.push({ from, to, message, due: this.#step + Math.floor(random() * delayMax) })
    }
  }

  /** Holds back all messages between `a` and `b` until `heal` is called. */
  cut(a: Member, b: Member): void {
    this.#cut.add(`${a} ${b}`).add(`${b} ${a}`)
  }

  heal(): void {
    this.#cut.clear()
  }

  isCut(a: Member, b: Member): boolean {
    return this.#cut.has(`${a} ${b}`)
  }

  /** Advances one step and returns the messages that arrive, in random order. */
  step(): { to: Member; message: M }[] {
    this.#step++
    return this.#take(({ from, to, due }) => due <= this.#step && !this.isCut(from, to))
  }

  /** Returns all remaining messages, in random order. */
  rest(): { to: Member; message: M }[] {
    return this.#take(() => true)
  }

  #take(arrives: (message: InFlight<M>) => boolean): InFlight<M>[] {
    const arrived = this.#inFlight.filter(arrives)
    this.#inFlight = this.#inFlight.filter((message) => !arrives(message))
    return arrived
      .map((message) => ({ message, at: this.#options.random() }))
      .sort((a, b) => a.at - b.at)
      .map(({ message }) => message)
  }
}
