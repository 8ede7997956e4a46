import { type Holdfast, holdfast, type OwnTransaction } from 'holdfast'
import { assembleHoldfast, HoldfastOptions, resolveHoldfastOptions } from '../../../src/api/holdfast.ts'
import type { ConnectOptions } from '../../../src/api/open-url.ts'
import { PostgresEngine } from '../../../src/store/postgres/postgres-engine.ts'
import { ReusableDatabase } from './reusable-database.ts'

/** Does the same as `holdfast(url, options)`, but borrows the pool if tests take turns on that database. */
export function openHoldfast(url: string, options: ConnectOptions = {}): Holdfast<OwnTransaction> {
  const database = ReusableDatabase.at(url)
  if (database === undefined) return holdfast(url, options)
  const { maxConnections = 10, synchronous, busyTimeoutMs, ...given } = options
  const resolved = resolveHoldfastOptions('holdfast', HoldfastOptions, given)
  const { pool, giveBack } = database.borrowPool(maxConnections)
  return assembleHoldfast(new PostgresEngine(pool, resolved.prepare), resolved, giveBack)
}
