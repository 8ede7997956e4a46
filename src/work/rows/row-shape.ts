/**
 * Declares the columns of a stored row once, and derives its select list, its decoder and the values of its insert.
 * The compiler checks the declaration against the row's type. A column has its field's name, in snake case.
 */
import { type Sql, type SqlValue, sql } from '../../store/sql/sql.ts'
import { type Column, columnOf } from './columns.ts'

/** A row as the driver returns it. Depending on the driver, an integer is a number, a bigint or text. */
export type StoredRow = Readonly<Record<string, unknown>>

interface Field<Value> {
  readonly type: Column['type']
  /** The column's name, if it differs from the field's. */
  readonly column?: string
  readonly decode: (stored: unknown) => Value | null | undefined
}

const numberOrNull = (stored: unknown): number | null => (stored === null ? null : Number(stored))

export const TEXT: Field<string> = { type: 'text', decode: (stored) => stored as string | null }
/** For an optional field, which is undefined if its column is null. */
export const OPTIONAL_TEXT: Field<string> = {
  type: 'text',
  decode: (stored) => (stored as string) ?? undefined,
}
export const INTEGER: Field<number> = { type: 'integer', decode: numberOrNull }
/** A time or an id, which fits a number. */
export const BIGINT: Field<number> = { type: 'bigint', decode: numberOrNull }
export const EPOCH: Field<bigint> = { type: 'bigint', decode: (stored) => BigInt(stored as string) }
export const FLAG: Field<boolean> = { type: 'integer', decode: (stored) => Number(stored) === 1 }

/** The field that can hold a value such as `'step' | 'sleep' | null`. */
type FieldFor<Value> = Field<
  Value extends string ? string : Value extends number ? number : NonNullable<Value>
>

export interface RowShape<Row> {
  readonly columns: readonly Column[]
  readonly selectList: Sql
  read(stored: StoredRow): Row
  /** Returns the values in the order of `columns`, for a row whose fields are all texts and numbers. */
  values(row: Row): SqlValue[]
}

export function rowShape<Row>(fields: { readonly [Key in keyof Row]-?: FieldFor<Row[Key]> }): RowShape<Row> {
  const list = Object.entries<Field<unknown>>(fields).map(([key, { type, column, decode }]) => ({
    ...columnOf(column ?? key.replace(/[A-Z]/g, '_$&').toLowerCase(), type),
    key: key as keyof Row,
    decode,
  }))
  return {
    columns: list,
    selectList: sql.raw(list.map(({ name }) => name).join(', ')),
    read(stored) {
      const row: Partial<Record<keyof Row, unknown>> = {}
      for (const { key, name, decode } of list) row[key] = decode(stored[name])
      return row as Row
    },
    values: (row) => list.map(({ key }) => (row[key] ?? null) as SqlValue),
  }
}
