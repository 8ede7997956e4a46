import type { Express, RequestHandler } from 'express'
import { databaseBroker, holdfast, type WorkDefinition } from 'holdfast'
import { z } from 'zod'

process.loadEnvFile()
const Port = z.coerce.number()
export const env = z
  .object({ ORDERS_PORT: Port, PAYMENTS_PORT: Port, STOCK_PORT: Port, SERVICE_TOKEN: z.string().min(16) })
  .parse(process.env)

// What the services agree on: an order, and the events about it.
export const Order = z.object({ id: z.string(), item: z.string(), cents: z.number().int().positive() })
export type Order = z.infer<typeof Order>
export const orderEvents = { events: { confirmed: Order }, key: (order: Order) => order.id }
export const shipmentEvents = { events: { shipped: Order }, key: (order: Order) => order.id }

export const headers = { authorization: `Bearer ${env.SERVICE_TOKEN}` }
export const requireToken: RequestHandler = (request, response, next) =>
  request.headers.authorization === headers.authorization ? next() : response.sendStatus(401)

/** Opens a service's own database, and creates its tables. */
export async function openService(name: string, ...statements: string[]) {
  const events = holdfast('sqlite:events.db')
  const hf = holdfast(`sqlite:${name}.db`, { broker: () => databaseBroker(events) })
  await events.migrate()
  await hf.migrate()
  for (const statement of statements) await hf.transaction((tx) => tx.execute(statement))

  async function run(app: Express, port: number, work: WorkDefinition[]) {
    const server = app.listen(port, '127.0.0.1')
    const stop = () => server.close(() => hf.close().then(() => events.close()))
    process.once('SIGINT', stop).once('SIGTERM', stop)
    await hf.worker(work).start()
    console.log(`${name} is ready`)
  }
  return { hf, run }
}
