/** The application that the `@example` blocks of doc comments assume. Only scripts/check-docs.mjs uses it. */
import type * as fs from 'node:fs/promises'
import type { PgTable } from 'drizzle-orm/pg-core'
import type { Express } from 'express'
import type * as H from 'holdfast'
import type { Adapter } from 'holdfast/adapter'
import type { ExclusiveLock, Locks } from 'holdfast/lock'
import type { holdfast as onMikroOrm } from 'holdfast/mikro-orm'
import type { holdfast as onPrisma } from 'holdfast/prisma'
import type { createReplica, HybridClock } from 'holdfast/replica'
import type { holdfast as onSequelize } from 'holdfast/sequelize'
import type { Shards } from 'holdfast/shards'
import type { TwoPhaseCoordinator } from 'holdfast/two-phase'
import type { Race } from 'holdfast-devtools'
import type { Pool } from 'pg'
import type { DataSource, EntityManager } from 'typeorm'
import type { ZodType } from 'zod'

type Hf = H.Holdfast<Tx>
type Schema<T> = ZodType<T, T>
type Write = (tx: Tx, ...values: unknown[]) => Promise<{ id: string }>
type Call = (...values: unknown[]) => Promise<void>

declare global {
  type Tx = H.OwnTransaction
  type Order = { id: string }
  type Db = { name: string }

  const hf: Hf, shop: Hf, tx: Tx, s: H.SagaContext<Tx>, worker: H.Worker
  const orders: H.Topic<Tx, { paid: Schema<Order>; cancelled: Schema<Order> }>
  const checkout: H.SagaDefinition<Tx, Order, string>, tickets: H.TopicConsumer, nightly: H.WorkDefinition
  const sendReceipt: H.JobDefinition<Tx, Order, void>
  const both: TwoPhaseCoordinator<{ shop: Hf; bank: Hf }>, bank: Hf
  const locks: Locks, lock: ExclusiveLock, clock: HybridClock, replica: ReturnType<typeof createReplica>
  const shards: Shards<Tx, { orders: typeof orders }>
  const race: Race

  const Order: Schema<Order>, Charge: Schema<{ cents: number }>, Scan: Schema<{ sku: string }>
  const order: Order, user: Order, input: object, form: { version: string }, error: unknown
  const id: string, key: string, url: string, secretKey: bigint
  const message: { value: Buffer; offset: string; timestamp: string }, partition: number
  const app: Express, request: Request, pool: Pool
  const readFile: typeof fs.readFile, writeFile: typeof fs.writeFile

  const orderTable: PgTable, dataSource: DataSource
  const host: { tx: EntityManager; withTransaction(work: () => Promise<void>): Promise<void> }
  // These three libraries are not installed here. The project `libraries` tests their real types.
  const orm: Parameters<typeof onMikroOrm>[0], prisma: Parameters<typeof onPrisma>[0]
  const sequelize: Parameters<typeof onSequelize>[0], OrderModel: { create: Call }, reserveWith: Call

  const createOrder: Write, debit: Write, issue: Write, release: Write, report: Write, reserve: Write
  const cook: Write, transfer: Write, withdraw: Write
  const closeInvoice: Call, importNextFile: Call, mail: Call, refund: Call, withdrawFrom: Call
  const charge: (...values: unknown[]) => Promise<{ id: string }>
  const card: Record<'hold' | 'capture' | 'release', Call>
  const userOf: (request: unknown) => string, operatorOf: (request: unknown) => string
  const adapterOf: (db: Db) => Adapter<Tx>
  const placeOrder: (request: Request) => Promise<Response>
}
