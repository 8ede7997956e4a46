/**
 * Describes how a request has changed the rows (its *effect*), in a form that can be compared between runs. Pure.
 *
 * The comparison ignores:
 * - timestamps, and differences between random values or generated ids;
 * - the tables of login sessions;
 * - the deletion of a row with a future expiry time, which is probably a one-time token that was used up.
 */
import { differenceOf, GENERATED } from '../../race/oracle/difference.ts'
import { learnNoise } from '../../race/oracle/learn-noise.ts'
import { Noise, outcomeOf, type Snapshot } from '../../race/oracle/noise.ts'
import type { SnapshotRow } from '../../race/oracle/outcome.ts'
import { changedTables, type DatabaseState, rowsOnlyIn, type TableState } from '../database-state.ts'

/** One inserted or deleted row, or one updated column. */
export interface Change {
  /** For example `insert into account`. */
  readonly kind: string
  readonly table: string
  readonly values: string
}

/** Matches dates, and numbers that may be seconds, milliseconds or microseconds since 1970. */
const TIME = /\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d[\d:.]*(?:Z|[+-][\d:]+)?)?|\b(\d{10})(?:\d{3}){0,2}(?:\.\d+)?\b/g
const YEAR_MS = 365 * 86_400_000
/**
 * A deleted row with a future timestamp is probably a used one-time token. Such a row is marked with an extra column of
 * this name, so that `Effects.of` ignores the deletion.
 */
const UNEXPIRED = ' unexpired'

export class Effects {
  readonly #before: DatabaseState
  readonly #sessions: readonly string[]
  readonly #atMs: number
  readonly #noise = new Noise()

  constructor(before: DatabaseState, sessions: readonly string[], atMs: number) {
    this.#before = before
    this.#sessions = sessions
    this.#atMs = atMs
  }

  /**
   * Compares the rows after two runs of one request, to learn which values are random. Returns a description of any
   * difference that random values do not explain.
   */
  learn(one: DatabaseState, other: DatabaseState): string | undefined {
    const [a, b] = [one, other].map((state) => this.#snapshot(state, this.#before)) as [Snapshot, Snapshot]
    return learnNoise(this.#noise, a, b, []).unexplained
  }

  of(state: DatabaseState): Change[] {
    const outcome = outcomeOf(this.#snapshot(state, this.#before), this.#noise)
    const old = outcomeOf(this.#snapshot(this.#before, state, true), this.#noise)
    const { changes = [] } = differenceOf([], { outcome, serial: [{ order: [], outcome: old }] }) ?? {}
    return changes.flatMap((one) => {
      if (one.kind === 'result') return []
      const change = (verb: string, values: unknown): Change => ({
        kind: `${verb} ${one.table}`,
        table: one.table,
        values: JSON.stringify(values).replace(GENERATED, '#'),
      })
      if (one.kind === 'row')
        return one.columns.map(({ column, is }) => change('update of', [one.row, column, is]))
      const verb = one.kind === 'surplus row' ? 'insert into' : 'delete from'
      return UNEXPIRED in one.values ? [] : Array<Change>(one.times).fill(change(verb, one.values))
    })
  }

  #snapshot(state: DatabaseState, other: DatabaseState, marksUnexpired = false): Snapshot {
    const rows = Object.entries(state.tables).flatMap(([t, { columns }]) =>
      (this.#sessions.includes(t) ? [] : rowsOnlyIn(state, other, t)).map((row): SnapshotRow => {
        const r: Record<string, unknown> = {}
        for (const [at, column] of columns.entries()) {
          const value = row[at]?.replace(TIME, (text, seconds) => {
            const ms = seconds === undefined ? Date.parse(text) : seconds * 1_000
            if (seconds !== undefined && Math.abs(ms - this.#atMs) > YEAR_MS) return text
            if (marksUnexpired && text === row[at] && ms > this.#atMs + 1_000) r[UNEXPIRED] = true
            return ''
          })
          r[column] = value || null
        }
        return { t, r }
      }),
    )
    return { rows, returned: [], errors: [], period: { fromMs: this.#atMs, toMs: this.#atMs, aheadMs: 0 } }
  }
}

/**
 * Returns a function that adapts a snapshot, so that the test's later requests can run on it. A replayed request
 * generates new ids and tokens, but those requests still send the recorded ones. So the function puts the recorded
 * values back, and merges the result into `recorded`.
 *
 * - `before`: the rows before the request.
 * - `whole`: the rows after a replay without a crash.
 * - `recorded`: the rows after the request in the recording.
 */
export function asRecorded(
  { before, whole, recorded }: Record<'before' | 'whole' | 'recorded', DatabaseState>,
  sessions: readonly string[],
): (state: DatabaseState) => DatabaseState {
  const written = changedTables(whole, before).filter((name) => !sessions.includes(name))
  const names = new Map<string | null, string>()
  for (const table of written) {
    const rows = rowsOnlyIn(whole, before, table)
    const originals = rowsOnlyIn(recorded, before, table)
    for (const [number, row] of rows.length === originals.length ? rows.entries() : [])
      for (const [at, column] of whole.tables[table]?.columns.entries() ?? []) {
        const original = originals[number]?.[recorded.tables[table]?.columns.indexOf(column) ?? -1]
        // Do not replace a short value, because it may also occur elsewhere with another meaning.
        if (original && (row[at]?.length ?? 0) >= 6) names.set(row[at] ?? '', original)
      }
  }
  return (state) => {
    const tables = { ...state.tables, ...recorded.tables }
    for (const name of written) {
      const table = state.tables[name] as TableState
      const fresh = new Set(rowsOnlyIn(state, before, name))
      const rows = table.rows.map((row) => (fresh.has(row) ? row.map((one) => names.get(one) ?? one) : row))
      tables[name] = { ...table, rows }
    }
    return { tables, sequences: { ...whole.sequences, ...recorded.sequences } }
  }
}
