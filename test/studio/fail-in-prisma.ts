import { createRequire } from 'node:module'
import pg from 'pg'
import { holdfast } from '../../src/integrations/libraries/pg.ts'

const load = createRequire(new URL('../integrations/libraries/newest/', import.meta.url))

/**
 * Leaves three sagas that have failed with an error of Prisma. The studio's example omits them, because Prisma is
 * too large for `npm ci`. The project's global setup installs it.
 */
export async function failInPrisma(connectionString: string): Promise<void> {
  const pool = new pg.Pool({ connectionString })
  const hf = holdfast(pool)
  const adapter = new (load('@prisma/adapter-pg').PrismaPg)({ connectionString })
  const prisma = new (load('generated-postgresql').PrismaClient)({ adapter })
  try {
    await pool.query('create table item (id integer primary key, supplier text not null)')
    const importItem = hf.saga('import-item', (s, id: number) =>
      s.step('insert', () => prisma.item.create({ data: { id } }), { retry: { maxAttempts: 1 } }),
    )
    await hf.worker([importItem]).start()
    for (const id of [0, 1, 2]) await importItem.run(id).catch(() => {})
  } finally {
    await hf.close()
    await Promise.all([prisma.$disconnect(), pool.end()])
  }
}
