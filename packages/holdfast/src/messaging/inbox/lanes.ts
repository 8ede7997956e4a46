/**
 * The queue of work items for one key. A lane is in one of four states:
 *
 * - idle: the lane is empty and is removed. The next item of the key creates a new lane.
 * - ready: the lane waits for a free handler. `take` makes it busy.
 * - busy: a handler runs the first item, or several items as a batch. This state ends with `finish`,
 *   `remove`, `requeue`, `pause` or `setAside`.
 * - waiting: the first item has failed, and the whole lane waits for its retry. `wake` makes it ready.
 *
 * Invariant: only a ready lane can be taken, so a lane never has two handlers at the same time.
 */
export interface Lane<Work, Owner> {
  readonly key: string | null
  readonly owner: Owner
  readonly queue: Work[]
  state: 'idle' | 'ready' | 'busy' | 'waiting'
}

/**
 * Keeps one queue (lane) of work items per key. The items of a lane run in order. If several lanes wait for a
 * handler, the one that has waited longest runs first.
 *
 * Each lane belongs to one subscription, its owner. The subscription's `prefetch` limits the number of items.
 */
export class Lanes<Work, Owner> {
  #ready: Lane<Work, Owner>[] = []
  #readyHead = 0
  readonly #byOwner = new Map<Owner, Map<string, Lane<Work, Owner>>>()
  readonly #sizes = new Map<Owner, number>()

  /** The number of waiting and running items. */
  get size(): number {
    let total = 0
    for (const size of this.#sizes.values()) total += size
    return total
  }

  open(owner: Owner): void {
    this.#byOwner.set(owner, new Map())
    this.#sizes.set(owner, 0)
  }

  /** Removes all items of `owner`. Running items are not interrupted, but their results are ignored. */
  drop(owner: Owner): void {
    this.#byOwner.delete(owner)
    this.#sizes.delete(owner)
  }

  isOpen(owner: Owner): boolean {
    return this.#sizes.has(owner)
  }

  /** Appends an item to the queue (lane) of its key. An item without a key gets a separate queue. */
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

  /** Returns the lane (the queue of one key) that has waited longest for a handler, without removing it. */
  peek(): Lane<Work, Owner> | undefined {
    for (; this.#readyHead < this.#ready.length; this.#readyHead++) {
      const lane = this.#ready[this.#readyHead] as Lane<Work, Owner>
      if (lane.state === 'ready' && this.isOpen(lane.owner)) return lane
    }
    this.#ready = []
    this.#readyHead = 0
    return undefined
  }

  /** Marks the lane as busy, so that no second handler takes items from it. */
  take(lane: Lane<Work, Owner>): void {
    lane.state = 'busy'
    if (this.#ready[this.#readyHead] === lane) this.#readyHead += 1
    if (this.#readyHead > 1024) {
      this.#ready = this.#ready.slice(this.#readyHead)
      this.#readyHead = 0
    }
  }

  /** Yields the owner's lanes (one per key) that wait for a handler. The caller fills a batch from them. */
  *readyOf(owner: Owner): Generator<Lane<Work, Owner>> {
    for (const lane of this.#ready.slice(this.#readyHead)) {
      if (lane.owner === owner && lane.state === 'ready') yield lane
    }
  }

  /** Removes the first `count` items from the lane. Call it when those items have been handled. */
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

  /** Removes the matching items from a busy lane and returns them. The remaining items become ready. */
  remove(lane: Lane<Work, Owner>, matches: (work: Work, index: number) => boolean): Work[] {
    const removed: Work[] = []
    for (const [i, work] of lane.queue.splice(0).entries())
      (matches(work, i) ? removed : lane.queue).push(work)
    if (this.isOpen(lane.owner)) this.#resize(lane.owner, -removed.length)
    this.finish(lane, 0)
    return removed
  }

  /** Makes the lane ready again, so that its first item is repeated when a handler is free. */
  requeue(lane: Lane<Work, Owner>): void {
    if (this.isOpen(lane.owner)) this.#enqueue(lane)
  }

  /** Pauses the lane until `wake` is called. */
  pause(lane: Lane<Work, Owner>): void {
    lane.state = 'waiting'
  }

  wake(lane: Lane<Work, Owner>): void {
    if (lane.state === 'waiting' && this.isOpen(lane.owner)) this.#enqueue(lane)
  }

  /** Moves the first item to a separate, paused queue, so that the other items of its key can continue. */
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
