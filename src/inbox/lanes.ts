/**
 * The work of one key, in order.
 *
 * - idle: has no work, and is removed. The next work creates a new lane.
 * - ready: queues for a free handler, until `take`.
 * - busy: its first work runs, or its first few in a batch, until `finish`, `remove`, `requeue`, `park` or `setAside`.
 * - waiting: its first work has failed and is retried after `wake`. The rest of the lane waits.
 */
export interface Lane<Work, Owner> {
  readonly key: string | null
  readonly owner: Owner
  readonly queue: Work[]
  state: 'idle' | 'ready' | 'busy' | 'waiting'
}

/**
 * Queues work in lanes, one for each key. Work of one lane runs in order, and lanes run in the order in which they became
 * ready. `owner` is the subscription that the work came from, and is dropped with all its work. The prefetch of the
 * subscriptions limits the size.
 */
export class Lanes<Work, Owner> {
  #ready: Lane<Work, Owner>[] = []
  #readyHead = 0
  readonly #byOwner = new Map<Owner, Map<string, Lane<Work, Owner>>>()
  readonly #sizes = new Map<Owner, number>()

  /** Unfinished work, including work that runs. */
  get size(): number {
    let total = 0
    for (const size of this.#sizes.values()) total += size
    return total
  }

  open(owner: Owner): void {
    this.#byOwner.set(owner, new Map())
    this.#sizes.set(owner, 0)
  }

  /** Removes all work of `owner`. Work that runs continues, and its end has no effect here. */
  drop(owner: Owner): void {
    this.#byOwner.delete(owner)
    this.#sizes.delete(owner)
  }

  isOpen(owner: Owner): boolean {
    return this.#sizes.has(owner)
  }

  /** Work without a key gets its own lane. */
  push(owner: Owner, key: string | null, work: Work): void {
    if (!this.isOpen(owner)) return
    this.#resize(owner, 1)
    const lanes = this.#byOwner.get(owner) as Map<string, Lane<Work, Owner>>
    let lane = key === null ? undefined : lanes.get(key)
    if (lane === undefined) {
      lane = { key, owner, queue: [], state: 'idle' }
      if (key !== null) lanes.set(key, lane)
    }
    lane.queue.push(work)
    if (lane.state === 'idle') this.#enqueue(lane)
  }

  /** Returns the lane that has been ready longest, without removing it. */
  peek(): Lane<Work, Owner> | undefined {
    for (; this.#readyHead < this.#ready.length; this.#readyHead++) {
      const lane = this.#ready[this.#readyHead] as Lane<Work, Owner>
      if (lane.state === 'ready' && this.isOpen(lane.owner)) return lane
    }
    this.#ready = []
    this.#readyHead = 0
    return undefined
  }

  /** Marks the lane as busy. */
  take(lane: Lane<Work, Owner>): void {
    lane.state = 'busy'
    if (this.#ready[this.#readyHead] === lane) this.#readyHead += 1
    if (this.#readyHead > 1024) {
      this.#ready = this.#ready.slice(this.#readyHead)
      this.#readyHead = 0
    }
  }

  /** Returns further ready lanes of the same owner, for a batch. Skips lanes that were taken since the call. */
  *readyOf(owner: Owner): Generator<Lane<Work, Owner>> {
    for (const lane of this.#ready.slice(this.#readyHead)) {
      if (lane.owner === owner && lane.state === 'ready') yield lane
    }
  }

  /** Removes the first `count` items of the lane, which are finished. */
  finish(lane: Lane<Work, Owner>, count: number): void {
    if (!this.isOpen(lane.owner)) return
    lane.queue.splice(0, count)
    this.#resize(lane.owner, -count)
    if (lane.queue.length > 0) {
      this.#enqueue(lane)
      return
    }
    lane.state = 'idle'
    if (lane.key !== null) this.#byOwner.get(lane.owner)?.delete(lane.key)
  }

  /** Removes the matching work from a busy lane and returns it. The rest of the lane continues. */
  remove(lane: Lane<Work, Owner>, matches: (work: Work, index: number) => boolean): Work[] {
    const removed: Work[] = []
    for (const [i, work] of lane.queue.splice(0).entries())
      (matches(work, i) ? removed : lane.queue).push(work)
    if (this.isOpen(lane.owner)) this.#resize(lane.owner, -removed.length)
    this.finish(lane, 0)
    return removed
  }

  /** Runs the first work of the lane again as soon as a handler is free. */
  requeue(lane: Lane<Work, Owner>): void {
    if (this.isOpen(lane.owner)) this.#enqueue(lane)
  }

  /** Lets the lane wait until `wake`. */
  park(lane: Lane<Work, Owner>): void {
    lane.state = 'waiting'
  }

  wake(lane: Lane<Work, Owner>): void {
    if (lane.state === 'waiting' && this.isOpen(lane.owner)) this.#enqueue(lane)
  }

  /** Moves the first work of the lane to a new, waiting lane, so that the others can continue. */
  setAside(lane: Lane<Work, Owner>): Lane<Work, Owner> {
    const aside: Lane<Work, Owner> = {
      key: null,
      owner: lane.owner,
      queue: lane.queue.slice(0, 1),
      state: 'waiting',
    }
    if (this.isOpen(lane.owner)) {
      this.#resize(lane.owner, 1)
      this.finish(lane, 1)
    }
    return aside
  }

  #enqueue(lane: Lane<Work, Owner>): void {
    lane.state = 'ready'
    this.#ready.push(lane)
  }

  #resize(owner: Owner, by: number): void {
    this.#sizes.set(owner, (this.#sizes.get(owner) ?? 0) + by)
  }
}
