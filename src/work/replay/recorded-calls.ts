import { type KeptDraws, readKeptDraws } from '../rows/drawn-values.ts'
import { type CallRow, markerRow, STAGE } from '../rows/rows.ts'
import { SAGA_BYTES_MAX } from '../rows/sizes.ts'

/** The in-memory copy of one item's call rows, by position. Includes rows that are not durable yet. */
export class RecordedCalls {
  readonly #rows = new Map<string, CallRow>()
  /** The positions of loaded calls that the replay has not reached yet. */
  readonly #unreplayed = new Set<string>()
  /** The positions of the calls that the code has made, but that have no row yet. */
  readonly awaitingRow = new Set<string>()
  #lastOrder = 0
  /** The size of all results. */
  #bytes = 0
  readonly #loadedBytes: number
  readonly keptDraws: readonly KeptDraws[]

  constructor(loaded: readonly CallRow[]) {
    this.keptDraws = readKeptDraws(loaded)
    for (const row of loaded) {
      this.set(row)
      this.#lastOrder = Math.max(this.#lastOrder, row.beginOrder)
      if (row.step !== '') this.#unreplayed.add(row.position)
    }
    this.#loadedBytes = this.#bytes
  }

  [Symbol.iterator](): Iterator<CallRow> {
    return this.#rows.values()
  }

  get size(): number {
    return this.#rows.size
  }

  /**
   * True if the results have passed their limit during this run. A saga that was already larger when it was loaded may finish,
   * because an earlier release has stored it, or an operator has retried it.
   */
  get hasGrownTooLarge(): boolean {
    return this.#loadedBytes <= SAGA_BYTES_MAX && this.#bytes > SAGA_BYTES_MAX
  }

  get compensationDecision(): CallRow | undefined {
    return this.#rows.get('#compensate')
  }

  get(position: string): CallRow | undefined {
    return this.#rows.get(position)
  }

  /** Changes only the in-memory copy. Use `WorkRun.put` to write a row to the journal. */
  set(given: CallRow): CallRow {
    // Never lower `deliveryOrder`. A compensation in the background may write a copy of the row that it took
    // before the code received the outcome.
    const { deliveryOrder = 0, result = null } = this.#rows.get(given.position) ?? {}
    const row = deliveryOrder > given.deliveryOrder ? { ...given, deliveryOrder } : given
    if (row.result !== result)
      this.#bytes += Buffer.byteLength(row.result ?? '') - Buffer.byteLength(result ?? '')
    this.#rows.set(row.position, row)
    this.awaitingRow.delete(row.position)
    return row
  }

  /** Returns the row at this position and marks it as replayed. */
  replay(position: string): CallRow | undefined {
    this.#unreplayed.delete(position)
    return this.#rows.get(position)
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

  nextOrder(): number {
    this.#lastOrder += 1
    return this.#lastOrder
  }

  /** Builds the row that records the saga's decision to compensate or to confirm. */
  newDecision(kind: 'compensate' | 'confirm', result: string | null, nowMs: number): CallRow {
    return markerRow(kind, result, this.nextOrder(), nowMs)
  }
}
