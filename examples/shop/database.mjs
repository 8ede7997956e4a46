import { DataSource, EntitySchema } from 'typeorm'

const key = { type: 'text', primary: true }
const id = { type: 'int', primary: true, generated: true }
const [text, int] = [{ type: 'text' }, { type: 'int' }]

/** Creates the tables of the shop, and replaces their rows with one product and one coupon. */
export async function openDatabase({ uniqueEmail }) {
  const tables = {
    customer: { id, email: { ...text, unique: uniqueEmail }, token: text },
    product: { sku: key, stock: int },
    purchase: { id, customerId: int, sku: text },
    coupon: { code: key, usesMax: int },
    redemption: { id, customerId: int, code: text },
  }
  const entities = Object.entries(tables).map(([name, columns]) => new EntitySchema({ name, columns }))
  const database = new DataSource({
    type: 'postgres',
    url: process.env.DATABASE_URL,
    entities,
    synchronize: true,
  })
  await database.initialize()
  await database.query(`truncate ${Object.keys(tables).join(', ')} restart identity`)
  await database.manager.insert('product', { sku: 'lamp', stock: 5 })
  await database.manager.insert('coupon', { code: 'WELCOME', usesMax: 1 })
  return database
}
