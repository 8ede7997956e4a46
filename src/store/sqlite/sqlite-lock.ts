import { HoldfastError } from '../../core/errors/errors.ts'
import type { RowLockRequest, Statement } from '../engine/engine.ts'
import { compileSql, sql } from '../sql/sql.ts'
import { sqliteDialect } from './sqlite-dialect.ts'

/**
 * Builds the SELECT for `lockRows`. It needs no lock clause, because the transaction locks the whole file.
 * @throws UNSUPPORTED for options that need real row locks
 */
export function toLockStatement(request: RowLockRequest): Statement {
  const { from, where, orderBy, limit, strength, wait } = request
  if (!sqliteDialect.lockStrengths.includes(strength)) {
    throw new HoldfastError('UNSUPPORTED', {
      reason: `SQLite has no row locks of strength "${strength}"; it locks the whole file for update`,
    })
  }
  if (wait === 'skip-locked') {
    throw new HoldfastError('UNSUPPORTED', {
      reason: 'SQLite locks the whole file, so it has no rows to skip; use PostgreSQL for skip-locked',
    })
  }
  const order = orderBy ? sql` order by ${orderBy}` : sql.raw('')
  const bound = limit === undefined ? sql.raw('') : sql` limit ${limit}`
  return {
    ...compileSql(sql`select * from ${from} where ${where}${order}${bound}`, sqliteDialect),
    prepare: true,
  }
}
