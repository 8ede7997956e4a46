/**
 * Marks the dead letters of an outbox as overtaken, before the relay sends a later message of their key. An operator's
 * retry would deliver them out of order from then on. The keys stay in memory, so other messages cost no statement.
 */
import { sql } from '../../../store/sql/sql.ts'
import type { Store } from '../../../store/store.ts'
import { matching } from '../../dead-letters/dead-letters.ts'
import { outboxSource } from '../../dead-letters/source.ts'
import type { ReadyRow } from './relay-statements.ts'

const KEYS_MAX = 100_000

/** The keys of one partition's dead letters that nothing has overtaken yet. */
export class DeadKeys {
  readonly #partition: number
  #keys: Promise<Set<string>> | undefined

  constructor(partition: number) {
    this.#partition = partition
  }

  /** Call it after the partition's dead letters have changed. */
  forget(): void {
    this.#keys = undefined
  }

  async overtake(store: Store, outbox: string, rows: readonly ReadyRow[]): Promise<void> {
    const source = outboxSource(outbox)
    this.#keys ??= this.#read(store, source)
    const keys = await this.#keys.catch((error: unknown) => {
      this.forget()
      throw error
    })
    if (keys.size === 0) return
    const latest = new Map(rows.map((row) => [row.message_key, row.published_at_ms]))
    for (const [key, publishedAtMs] of latest) {
      if (key === null || !keys.has(key)) continue
      await store.execute(sql`
        update ${store.table('dead_letter')}
        set is_overtaken = 1
        where ${matching(store, { source, key })}
          and is_overtaken = 0
          and published_at_ms <= ${publishedAtMs}`)
      this.forget()
    }
  }

  async #read(store: Store, source: string): Promise<Set<string>> {
    const rows = await store.read<{ message_key: string }>(sql`
      select message_key
      from ${store.table('dead_letter')}
      where source = ${source}
        and partition_no = ${this.#partition}
        and is_overtaken = 0
        and message_key is not null
      limit ${KEYS_MAX}`)
    return new Set(rows.map((row) => row.message_key))
  }
}
