/** Stubs that throw when they are used. A call with invalid arguments must fail before it reaches them. */

import { assembleHoldfast, HoldfastOptions } from '../../../src/api/holdfast.ts'
import { INTERNALS } from '../../../src/api/internals.ts'
import { defaultsOf } from '../../../src/core/validation/option-schemas.ts'
import { sqliteDialect } from '../../../src/store/sqlite/sqlite-dialect.ts'
import type { Transaction } from '../../../src/store/store.ts'

function reached(): never {
  throw new Error('the call reached the database, the broker or the driver')
}

const rejects = async (): Promise<never> => reached()

export const hf = assembleHoldfast<Transaction>(
  {
    dialect: sqliteDialect,
    begin: rejects,
    adopt: () => ({ run: rejects, lockRows: rejects }),
    adoptSync: () => ({ runSync: reached }),
    close: async () => {},
  } as never,
  defaultsOf(HoldfastOptions),
)

export const { store } = hf[INTERNALS]

export const tx = {
  store,
  joined: false,
  attempt: 1,
  signal: new AbortController().signal,
  query: rejects,
  execute: rejects,
  lockRows: rejects,
  beforeCommit: reached,
  afterCommit: reached,
  transaction: rejects,
} as unknown as Transaction

/** Replaces any database or broker client. Every method exists and throws. */
export const driver: Record<string, unknown> = new Proxy(
  {},
  {
    get: (_, name) => (name === 'then' || typeof name === 'symbol' ? undefined : reached),
    has: (_, name) => name !== 'processID',
  },
)

export const broker = {
  name: 'stand-in',
  partitionsOf: async () => 1,
  publish: rejects,
  subscribe: rejects,
  close: async () => {},
  [Symbol.asyncDispose]: async () => {},
}
