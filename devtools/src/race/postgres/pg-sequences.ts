/**
 * Makes the ids from PostgreSQL sequences recognizable during a search.
 *
 * The id that a task gets depends on the schedule, so ids must be distinguished from other numbers. Before
 * the tasks run, each sequence is moved to its own range of high numbers. A number in that range counts as a
 * generated id in any column, text or returned value. Before `setup` runs, the sequences are reset to their
 * original values, so that `setup` always creates the same ids.
 */

import { mark } from '../oracle/generated-value-names.ts'
import { mapLeaves } from '../oracle/value-tree.ts'
import { wallClock } from '../scheduler/real-time.ts'
import type { RawClient } from './intercept-pg.ts'

/** The start of the first range. It is below 2^31, because most ids are stored as `int`. */
const FIRST = 1_100_000_000
const SPACE = 1_000_000
/** A number counts as an id from a sequence if it is among the first `IDS_MAX` values from that sequence's `start`. */
const IDS_MAX = 20_000
/** The size of the range for a sequence with a low maximum, such as a `smallserial`. */
const SMALL_SPACE = 100

interface Sequence {
  readonly name: string
  /** The first id that the sequence generates for the tasks. */
  readonly start: number
  /** The last value that the sequence generated before the search, or null if it was never used. */
  readonly before: string | null
  /** The value that the sequence returns first if it is unused: its START or RESTART value. */
  readonly first: string
  /** The last value after `setup`. */
  left: string | null
  used: boolean
}

export class PgSequences {
  readonly #control: RawClient
  #sequences: Sequence[] | undefined
  #before: ReadonlyMap<string, Sequence> = new Map()
  /** The sequences to set in each run. Undefined means all sequences. */
  #used: readonly Sequence[] | undefined

  constructor(control: RawClient) {
    this.#control = control
  }

  /** Resets the sequences before `setup`. The first call only records their current values. */
  async restore(): Promise<void> {
    if (this.#sequences === undefined) {
      this.#before = new Map((await this.#find()).map((found) => [found.name, found]))
      return
    }
    const used = await this.#set((sequence) => [sequence.before ?? sequence.first, sequence.before !== null])
    for (const [sequence, last] of used) sequence.used ||= last !== null
  }

  /**
   * Moves each sequence to its own range of high numbers, so that generated ids can be told from other numbers. Called
   * after `setup`, before the tasks start.
   */
  async moveToHighRanges(): Promise<void> {
    // List the sequences again, because the first `setup` may have created new ones.
    if (this.#sequences === undefined) {
      this.#sequences = (await this.#find()).map((found) => ({
        ...found,
        before: this.#before.get(found.name)?.before ?? null,
        first: this.#before.get(found.name)?.first ?? found.first,
      }))
    }
    for (const [sequence, last] of await this.#set(({ start }) => [String(start), false])) {
      sequence.used ||= last !== sequence.before
      sequence.left = last
    }
  }

  /** From now on, skips the sequences that the serial orders did not use. This saves time in each run. */
  skipUnused(): void {
    this.#used ??= this.#sequences?.filter(({ used }) => used)
  }

  /** Restores the values that the sequences had after the last `setup`. */
  async end(): Promise<void> {
    this.#used = undefined
    await this.#set((sequence) => [sequence.left ?? sequence.first, sequence.left !== null])
  }

  isId(number: number): boolean {
    return (this.#sequences ?? []).some(
      ({ start }) => number >= start && number < start + (start < FIRST ? SMALL_SPACE : IDS_MAX),
    )
  }

  /** Marks the generated ids in a value, including ids inside strings. */
  marked(value: unknown): unknown {
    if (!this.#sequences?.length) return value
    const isId = (number: number): boolean => this.isId(number)
    return mapLeaves(value, '', (leaf) => {
      if (typeof leaf === 'number') return isId(leaf) ? mark(String(leaf)) : leaf
      if (typeof leaf !== 'string' || !/\d{5}/.test(leaf)) return leaf
      return leaf.replace(/\d+/g, (digits) => (isId(Number(digits)) ? mark(digits) : digits))
    })
  }

  async #find(): Promise<Sequence[]> {
    const { rows } = await this.#control.query(`
      select format('%I.%I', n.nspname, c.relname) as name, s.seqstart::text as first, s.seqmax::text as max,
        pg_catalog.pg_sequence_last_value(s.seqrelid)::text as before,
        pg_catalog.has_sequence_privilege(s.seqrelid, 'SELECT') as readable
      from pg_catalog.pg_sequence s join pg_catalog.pg_class c on c.oid = s.seqrelid
        join pg_catalog.pg_namespace n on n.oid = c.relnamespace
      where s.seqincrement > 0 and not s.seqcycle and pg_catalog.has_sequence_privilege(s.seqrelid, 'UPDATE')
        and not pg_catalog.pg_is_other_temp_schema(n.oid) order by 1`)
    for (const row of rows) if (row.before === null && row.readable) row.first = await this.#nextOf(row.name)
    // Vary the range with the time, so that new ids do not collide with rows left by an earlier search.
    const offset = (Math.floor(wallClock() / 1_000) % 900) * 1_000
    return rows.map(({ name, first, max, before }, at) => {
      const isSmall = Number(max) < FIRST + (at + 1) * SPACE
      const start = isSmall ? Math.floor(Number(max) * 0.6) + at * SMALL_SPACE : FIRST + at * SPACE + offset
      return { name, first, before, start, left: before, used: false }
    })
  }

  /** Reads the next value of an unused sequence. The catalog does not show that value after a RESTART. */
  async #nextOf(name: string): Promise<string> {
    return (await this.#control.query(`select last_value::text from ${name}`)).rows[0].last_value
  }

  /** Sets the sequences and returns their previous values. Skips sequences that no longer exist. */
  async #set(
    to: (sequence: Sequence) => readonly [value: string, called: boolean],
  ): Promise<[Sequence, string | null][]> {
    const sequences = this.#used ?? this.#sequences ?? []
    if (sequences.length === 0) return []
    const values = sequences.map(to)
    const { rows } = await this.#control.query({
      name: 'holdfast_race_sequences',
      text: `
        select at, pg_catalog.pg_sequence_last_value(id)::text as last, pg_catalog.setval(id, value, called)
        from (
          select at, pg_catalog.to_regclass(name) as id, value, called
          from unnest($1::text[], $2::bigint[], $3::bool[]) with ordinality as given(name, value, called, at)
          offset 0
        ) sequence
        where id is not null`,
      values: [
        sequences.map(({ name }) => name),
        values.map(([value]) => value),
        values.map(([, called]) => called),
      ],
    })
    return rows.map(({ at, last }) => [sequences[Number(at) - 1] as Sequence, last])
  }
}
