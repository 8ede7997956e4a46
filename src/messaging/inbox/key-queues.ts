/**
 * The queue of work items for one key. A key queue is in one of four states:
 *
 * - idle: the key queue is empty and is removed. The next item of the key creates a new key queue.
 * - ready: the key queue waits for a free handler. `take` makes it busy.
 * - busy: a handler runs the first item, or several items as a batch. This state ends with `finish`,
 *   `remove`, `requeue`, `pause` or `setAside`.
 * - waiting: the first item has failed, and the whole key queue waits for its retry. `wake` makes it ready.
 *
 * Invariant: only a ready key queue can be taken, so a key queue never has two handlers at the same time.
 */
export interface KeyQueue<Item, Owner> {
  readonly key: string | null
  readonly owner: Owner
  readonly items: Item[]
  state: 'idle' | 'ready' | 'busy' | 'waiting'
}

/**
 * Keeps one key queue of work items per key. The items of a key queue run in order. If several key queues
 * wait for a handler, the one that has waited longest runs first.
 *
 * Each key queue belongs to one subscription, its owner. The subscription's `prefetch` limits the number of
 * items.
 */
export class KeyQueues<Item, Owner> {
  #ready: KeyQueue<Item, Owner>[] = []
  #readyHead = 0
  readonly #byOwner = new Map<Owner, Map<string, KeyQueue<Item, Owner>>>()
  readonly #sizes = new Map<Owner, number>()

  /** The number of waiting and running items. */
  get size(): number {
    let total = 0
    for (const size of this.#sizes.values()) total += size
    return total
  }

  sizeOf(owner: Owner): number {
    return this.#sizes.get(owner) ?? 0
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

  /** True if an item with this key is waiting or running. */
  has(owner: Owner, key: string | null): boolean {
    return key !== null && this.#byOwner.get(owner)?.has(key) === true
  }

  /** Appends an item to the key queue of its key. An item without a key gets a separate queue. */
  push(owner: Owner, key: string | null, item: Item): void {
    if (!this.isOpen(owner)) return
    this.#resize(owner, 1)
    const keyQueues = this.#byOwner.get(owner) as Map<string, KeyQueue<Item, Owner>>
    let keyQueue = key === null ? undefined : keyQueues.get(key)
    if (keyQueue === undefined) {
      keyQueue = { key, owner, items: [], state: 'idle' }
      if (key !== null) keyQueues.set(key, keyQueue)
    }
    keyQueue.items.push(item)
    if (keyQueue.state === 'idle') this.#enqueue(keyQueue)
  }

  /**
   * Returns the key queue (the queue of one key) that has waited longest for a handler, without removing it.
   */
  peek(): KeyQueue<Item, Owner> | undefined {
    for (; this.#readyHead < this.#ready.length; this.#readyHead++) {
      const keyQueue = this.#ready[this.#readyHead] as KeyQueue<Item, Owner>
      if (keyQueue.state === 'ready' && this.isOpen(keyQueue.owner)) return keyQueue
    }
    this.#ready = []
    this.#readyHead = 0
    return undefined
  }

  /** Marks the key queue as busy, so that no second handler takes items from it. */
  take(keyQueue: KeyQueue<Item, Owner>): void {
    keyQueue.state = 'busy'
    if (this.#ready[this.#readyHead] === keyQueue) this.#readyHead += 1
    if (this.#readyHead > 1024) {
      this.#ready = this.#ready.slice(this.#readyHead)
      this.#readyHead = 0
    }
  }

  /**
   * Yields the owner's key queues (one per key) that wait for a handler. The caller fills a batch from them.
   */
  *readyOf(owner: Owner): Generator<KeyQueue<Item, Owner>> {
    for (const keyQueue of this.#ready.slice(this.#readyHead)) {
      if (keyQueue.owner === owner && keyQueue.state === 'ready') yield keyQueue
    }
  }

  /** Removes the first `count` items from the key queue. Call it when those items have been handled. */
  finish(keyQueue: KeyQueue<Item, Owner>, count: number): void {
    if (!this.isOpen(keyQueue.owner)) return
    keyQueue.items.splice(0, count)
    this.#resize(keyQueue.owner, -count)
    if (keyQueue.items.length > 0) {
      this.#enqueue(keyQueue)
      return
    }
    keyQueue.state = 'idle'
    if (keyQueue.key !== null) this.#byOwner.get(keyQueue.owner)?.delete(keyQueue.key)
  }

  /** Removes the matching items from a busy key queue and returns them. The remaining items become ready. */
  remove(keyQueue: KeyQueue<Item, Owner>, matches: (item: Item, index: number) => boolean): Item[] {
    const removed: Item[] = []
    for (const [i, item] of keyQueue.items.splice(0).entries())
      (matches(item, i) ? removed : keyQueue.items).push(item)
    if (this.isOpen(keyQueue.owner)) this.#resize(keyQueue.owner, -removed.length)
    this.finish(keyQueue, 0)
    return removed
  }

  /** Makes the key queue ready again, so that its first item is repeated when a handler is free. */
  requeue(keyQueue: KeyQueue<Item, Owner>): void {
    if (this.isOpen(keyQueue.owner)) this.#enqueue(keyQueue)
  }

  /** Pauses the key queue until `wake` is called. */
  pause(keyQueue: KeyQueue<Item, Owner>): void {
    keyQueue.state = 'waiting'
  }

  wake(keyQueue: KeyQueue<Item, Owner>): void {
    if (keyQueue.state === 'waiting' && this.isOpen(keyQueue.owner)) this.#enqueue(keyQueue)
  }

  /** Moves the first item to a separate, paused queue, so that the other items of its key can continue. */
  setAside(keyQueue: KeyQueue<Item, Owner>): KeyQueue<Item, Owner> {
    const aside: KeyQueue<Item, Owner> = {
      key: null,
      owner: keyQueue.owner,
      items: keyQueue.items.slice(0, 1),
      state: 'waiting',
    }
    if (this.isOpen(keyQueue.owner)) {
      this.#resize(keyQueue.owner, 1)
      this.finish(keyQueue, 1)
    }
    return aside
  }

  #enqueue(keyQueue: KeyQueue<Item, Owner>): void {
    keyQueue.state = 'ready'
    this.#ready.push(keyQueue)
  }

  #resize(owner: Owner, by: number): void {
    this.#sizes.set(owner, (this.#sizes.get(owner) ?? 0) + by)
  }
}
