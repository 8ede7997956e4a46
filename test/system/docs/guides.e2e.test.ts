/** @module-tag slow */
import { it } from 'vitest'
import { followGuide, type Guide } from './follow-guide.ts'

const CHECKOUT_PACKAGES = ['kysely', 'better-sqlite3', 'pg', 'zod']

const GUIDES: readonly Guide[] = [
  { page: 'locks-and-ids/row-locks', packages: ['pg', 'zod'] },
  { page: 'essentials/idempotency-keys', packages: [] },
  { page: 'essentials/events', packages: ['zod'] },
  { page: 'more-jobs/start-from-sql', packages: ['pg'] },
  { page: 'essentials/sagas', packages: [] },
  { page: 'get-started/checkout', packages: CHECKOUT_PACKAGES },
  { page: 'get-started/checkout', packages: CHECKOUT_PACKAGES, env: { DATABASE_URL: '' } }, // on SQLite
  { page: 'services/participants', packages: ['zod'] },
  { page: 'reference/channels', packages: ['zod'] },
  { page: 'locks-and-ids/locks', packages: [] },
  { page: 'locks-and-ids/ids', packages: [], env: { ID_KEY: '0x5bd1e9955bd1e995' } },
  {
    page: 'your-stack/tenants',
    packages: ['libsql', 'drizzle-orm', '@electric-sql/pglite'],
  },
  { page: 'testing/test-your-code', packages: ['@electric-sql/pglite', 'pg', 'zod'] },
  { page: 'more-jobs/batch-jobs', packages: [] },
  { page: 'more-jobs/webhooks-in-order', packages: [] },
  { page: 'production/deploy-and-migrate', packages: ['pg'] },
  { page: 'production/change-in-a-deploy', packages: ['zod'] },
  { page: 'production/erase-data', packages: [] },
]

it.each(GUIDES)('$page prints the output that it shows', followGuide)
