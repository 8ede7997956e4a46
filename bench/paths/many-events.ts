import { install } from '../../test/integrations/libraries/install.ts'
import type { Foreign } from '../../test/support/foreign.ts'
import { median } from '../lib/report.ts'
import { benchTopic } from '../lib/topic.ts'
import type { Path, Result } from './path.ts'

const LIBRARIES = ['pg', 'drizzle', 'kysely', 'prisma', 'typeorm', 'knex', 'sequelize', 'mikro-orm'] as const
const EVENTS = Array.from({ length: 200 }, (_, value) => ({
  type: 'sent' as const,
  data: { key: 'k', value },
}))

/** Publishes 200 events in a transaction that the application has begun. The count includes BEGIN and COMMIT. */
export const manyEvents: Path = async ({ url, tripsOf }) => {
  install('newest')
  const { libraries, loader } = await import('../../test/integrations/libraries/libraries.ts')
  const results: Result[] = []
  for (const system of LIBRARIES) {
    const library = await libraries[system]({ load: loader('newest'), driver: 'pg', at: url, max: 2 })
    const hf = library.connect('pool' in library && library.pool ? { pool: library.pool } : {})
    await hf.migrate()
    const topic = benchTopic(hf, 'orders')
    const trips: number[] = []
    for (let i = 0; i < 9; i++)
      trips.push(await tripsOf(() => library.transaction((tx: Foreign) => topic.publishMany(tx, EVENTS))))
    results.push({ system, metric: '200 events', unit: 'round trips', value: median(trips), max: 5 })
    await hf.close()
    await library.close()
  }
  return results
}
