import { type CallRow, markerRow, NOT_REACHED, originalOrder, STAGE } from '../journal/rows.ts'

/** The in-memory copy of one saga's call rows, by position. Includes rows that are not durable yet. */
export class RecordedCalls {
  readonly #rows = new Map<string, CallRow>()
  /** The positions of loaded calls that the replay has not reached yet. */
  readonly #unreplayed = new Set<string>()
  /** The calls that a retry has kept, by name. The code need not reach them, because an earlier call may fail. */
  readonly unreached = new Map<string, CallRow>()
  /** In a fork: the place of each position among the original's deliveries. */
  readonly originalRanks: ReadonlyMap<string, number>
  #lastOrder = 0

  constructor(loaded: readonly CallRow[]) {
    this.originalRanks = new Map(originalOrder(loaded).map((position, rank) => [position, rank]))
    for (const row of loaded) {
      this.set(row)
      this.#lastOrder = Math.max(this.#lastOrder, row.beginOrder)
      if (row.madeAfter === NOT_REACHED) this.unreached.set(row.step, row)
      else if (row.step !== '') this.#unreplayed.add(row.position)
    }
  }

  [Symbol.iterator](): Iterator<CallRow> {
    return this.#rows.values()
  }

  get size(): number {
    return this.#rows.size
  }

  get compensationDecision(): CallRow | undefined {
    return this.#rows.get('#compensate')
  }

  get(position: string): CallRow | undefined {
    return this.#rows.get(position)
  }

  /** Changes only the in-memory copy. Use `SagaRun.put` to write a row to the journal. */
  set(given: CallRow): CallRow {
    // A compensation in the background works on a copy from before the delivery.
    const deliveryOrder = this.#rows.get(given.position)?.deliveryOrder ?? 0
    const row = deliveryOrder > given.deliveryOrder ? { ...given, deliveryOrder } : given
    this.#rows.set(row.position, row)
    return row
  }

  /** Returns the row at this position and marks it as replayed. */
  replay(position: string): CallRow | undefined {
    this.#unreplayed.delete(position)
    return this.#rows.get(position)
  }

  /** Like `replay`. A call that a retry has kept gets its place among the new calls, with its next write. */
  reach(position: string, madeAfter: number): CallRow | undefined {
    const row = this.replay(position)
    return row?.madeAfter === NOT_REACHED
      ? this.set({ ...row, madeAfter, beginOrder: this.nextOrder() })
      : row
  }

  /** Returns the first call under `path` that was not replayed. Ignores compensated and confirmed calls. */
  firstUnreplayed(path: string, { isNested = true } = {}): CallRow | undefined {
    for (const position of this.#unreplayed) {
      const row = this.#rows.get(position) as CallRow
      const isUnder = position.startsWith(path) && (isNested || !position.includes('/', path.length))
      if (isUnder && row.stage < STAGE.compensated) return row
    }
    return undefined
  }

  /** Returns the last failure among the deliveries up to `order`. Ignores the rows of earlier incarnations. */
  lastNewFailure(order: number): CallRow | undefined {
    return [...this].findLast(
      ({ caller, outcome, deliveryOrder }) =>
        caller === null && outcome !== 'done' && deliveryOrder > 0 && deliveryOrder <= order,
    )
  }

  nextOrder(): number {
    this.#lastOrder += 1
    return this.#lastOrder
  }

  /** Builds the row that records the saga's decision to compensate or to confirm. */
  newDecision(kind: 'compensate' | 'confirm', result: string | null, nowMs: number): CallRow {
    return markerRow(kind, result, this.nextOrder(), nowMs)
  }
}
