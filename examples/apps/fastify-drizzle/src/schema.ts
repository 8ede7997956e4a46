import { boolean, integer, pgTable, serial, uuid } from 'drizzle-orm/pg-core'

export const orders = pgTable('orders', {
  id: uuid().primaryKey(),
  amountCents: integer('amount_cents').notNull(),
  invoiced: boolean().notNull().default(false),
})

export const invoices = pgTable('invoices', {
  id: serial().primaryKey(),
  orderId: uuid('order_id').notNull(),
  amountCents: integer('amount_cents').notNull(),
})
