/**
 * Keeps a request whose validation kills the process, for example by filling the heap, from blocking the requests
 * behind it. A request has no item yet, so the crashes of items do not count it.
 *
 * A process therefore raises the column `validations` of each large request before it validates them, and clears the
 * column afterwards. Small requests skip these two commits.
 *
 * A raised count means that a process is validating the request now, or has died doing so. Workers read the same
 * requests at the same time, so raising it again at once would blame a request for their number. A process first
 * waits for `PATIENCE_MS`, and a living one clears the count well before that, even if its schema is still waiting
 * for I/O. If the count has stayed, the request is a suspect, and no other large request is validated with it.
 */
import { within } from '../../core/time/timer.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'

export interface CountedRequest {
  readonly requestId: string
  readonly json: string | null
  readonly validations: number
}

/** A request is not validated again once this many processes have died during its validation. */
export const VALIDATIONS_MAX = 3

const LARGE_LENGTH = 8 * 1024
const PATIENCE_MS = 3_000
const CLEAR_AFTER_MS = 500
const POLL_MS = 50

export class CountedValidation {
  readonly #store: Store
  readonly #signal: AbortSignal | undefined
  /** Since when this process has seen each raised count, by the count and its request. */
  #seenAtMs = new Map<string, number>()

  constructor(store: Store, signal?: AbortSignal) {
    this.#store = store
    this.#signal = signal
  }

  /**
   * Calls `validate`, which must not reject, for the first requests, and returns its results. If there are fewer results
   * than requests, the caller must read the others again.
   */
  async run<Request extends CountedRequest, Result>(
    requests: readonly Request[],
    validate: (request: Request) => Promise<Result>,
  ): Promise<Result[]> {
    const { clock } = this.#store
    const chosen = this.#choose(requests)
    const counted = await this.#raise(chosen.filter(needsCount))
    const lost = chosen.findIndex((request) => needsCount(request) && !counted.includes(request.requestId))
    const results = Promise.all((lost < 0 ? chosen : chosen.slice(0, lost)).map(validate))
    if (counted.length > 0) {
      await within(clock, CLEAR_AFTER_MS, results).catch(() => {})
      await this.#update(sql`null`, counted, sql`1 = 1`)
    }
    if (chosen.length === 0 && requests.length > 0) await clock.sleep(POLL_MS, this.#signal)
    return results
  }

  /** Returns the requests before the first one with a raised count, or that one alone if it has waited long enough. */
  #choose<Request extends CountedRequest>(requests: readonly Request[]): readonly Request[] {
    const nowMs = this.#store.clock.monotonic()
    const keys = requests.flatMap(({ requestId, validations }) =>
      validations > 0 ? `${validations} ${requestId}` : [],
    )
    this.#seenAtMs = new Map(keys.map((key) => [key, this.#seenAtMs.get(key) ?? nowMs]))
    const raised = requests.findIndex(({ validations }) => validations > 0)
    if (raised !== 0) return raised < 0 ? requests : requests.slice(0, raised)
    const [seenAtMs = nowMs] = this.#seenAtMs.values()
    return requests.slice(0, nowMs - seenAtMs >= PATIENCE_MS ? 1 : 0)
  }

  /** Returns the ids of the requests whose count no other process has changed first. They all have the same count. */
  async #raise(requests: readonly CountedRequest[]): Promise<string[]> {
    const seen = requests[0]?.validations
    if (seen === undefined) return []
    const ids = requests.map(({ requestId }) => requestId)
    return this.#update(sql`${seen + 1}`, ids, sql`coalesce(validations, 0) = ${seen}`)
  }

  async #update(count: Sql, ids: readonly string[], condition: Sql): Promise<string[]> {
    const store = this.#store
    const update = sql`
      update ${store.table('work_request')}
      set validations = ${count}
      where ${store.dialect.isOneOf(sql`request_id`, 'text', ids)}
        and ${condition}
      returning request_id`
    const rows = await store.transaction((tx) => tx.query<{ request_id: string }>(update), {
      isolation: 'read-committed',
    })
    return rows.map((row) => row.request_id)
  }
}

function needsCount({ json, validations }: CountedRequest): boolean {
  return json !== null && json.length >= LARGE_LENGTH && validations < VALIDATIONS_MAX
}
