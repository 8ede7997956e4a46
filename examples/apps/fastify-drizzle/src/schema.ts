import { integer, pgTable, serial, text, timestamp, uuid } from 'drizzle-orm/pg-core'

export const shows = pgTable('shows', { id: text().primaryKey(), seats: integer().notNull() })

export const orders = pgTable('orders', {
  id: uuid().primaryKey().defaultRandom(),
  show: text().notNull(),
  seats: integer().notNull(),
  state: text().notNull().default('new'),
  placedAt: timestamp('placed_at', { withTimezone: true }).notNull().defaultNow(),
})

export const tickets = pgTable('tickets', { id: serial().primaryKey(), orderId: uuid('order_id').notNull() })

export const reports = pgTable('reports', {
  day: timestamp({ withTimezone: true }).primaryKey(),
  tickets: integer().notNull(),
})
