import * as v from 'valibot'
import { checkArguments } from '../../core/validation/arguments.ts'
import {
  count,
  durationMs,
  type EntriesOf,
  oneOf,
  resolveOptions,
  valueThat,
} from '../../core/validation/option-schemas.ts'
import type { RowLockRequest } from '../engine/engine.ts'
import { rowSchema } from '../row-schema.ts'
import { Sql, sql } from '../sql/sql.ts'
import { equalTo } from '../sql/where.ts'
import type { LockRowsOptions, Where } from '../store.ts'

const waitOption = valueThat<NonNullable<LockRowsOptions['wait']>>(
  '"block", "nowait", "skip-locked" or { waitTimeoutMs } with a number of milliseconds',
  (value) =>
    value === 'block' ||
    value === 'nowait' ||
    value === 'skip-locked' ||
    v.is(v.strictObject({ waitTimeoutMs: durationMs() }), value),
)

const columns = valueThat<readonly string[]>(
  'an array of at least one column name',
  (value) => Array.isArray(value) && value.length > 0 && value.every((column) => typeof column === 'string'),
)

const Options = v.object({
  // The strength is inserted into the SQL text, so only these values are allowed.
  strength: v.optional(oneOf('update', 'no-key-update', 'share', 'key-share'), 'no-key-update'),
  wait: v.optional(waitOption, 'block'),
  orderBy: v.optional(columns),
  limit: v.optional(count(1, Number.MAX_SAFE_INTEGER)),
  schema: rowSchema,
} satisfies EntriesOf<LockRowsOptions>)

/** Validates the arguments of `lockRows` and converts them for the engine. @throws CONFIG_INVALID */
export function lockRequest(table: string, where: Where, options: LockRowsOptions): RowLockRequest {
  checkArguments(
    'lockRows',
    (typeof table === 'string' && table !== '') || 'the table must be a non-empty string',
    where instanceof Sql ||
      Object.keys(where ?? {}).length > 0 ||
      'the argument "where" is empty; to lock every row, pass sql`true`',
    where instanceof Sql || undefinedColumns(where ?? {}),
    // The driver would send a list as one text, which matches no row and so locks nothing.
    where instanceof Sql ||
      !Object.values(where ?? {}).some(Array.isArray) ||
      'the argument "where" compares each column with one value; for several rows, pass a condition, such as sql`id in (1, 2)`',
  )
  const { strength, wait, orderBy, limit } = resolveOptions('lockRows', Options, options)
  return {
    table,
    from: sql.ident(...table.split('.')),
    where: where instanceof Sql ? where : equalTo(where),
    orderBy: orderBy && sql.join(orderBy.map((column) => sql.ident(column))),
    limit,
    strength,
    wait,
  }
}

function undefinedColumns(where: Readonly<Record<string, unknown>>): true | string {
  const columns = Object.keys(where).filter((column) => where[column] === undefined)
  return (
    columns.length === 0 ||
    `the argument "where" has no value for ${columns.join(', ')}; write null for "is null"`
  )
}
