/** @module-tag slow */
import { it } from 'vitest'
import { followGuide, type Guide } from './follow-guide.ts'

const CHECKOUT_PACKAGES = ['kysely', 'better-sqlite3', 'pg', 'zod']

const GUIDES: readonly Guide[] = [
  // In the order of docs/README.md.
  { page: 'row-locks', packages: ['pg', 'zod'] },
  { page: 'once', section: 'reference', packages: [] },
  { page: 'messages', section: 'reference', packages: ['zod'] },
  { page: 'start-from-sql', packages: ['pg'] },
  { page: 'sagas', packages: [] },
  { page: 'checkout', section: 'tutorial', packages: CHECKOUT_PACKAGES },
  { page: 'checkout', section: 'tutorial', packages: CHECKOUT_PACKAGES, env: { DATABASE_URL: '' } }, // on SQLite
  { page: 'participants', section: 'reference', packages: ['zod'] },
  { page: 'channels', section: 'reference', packages: ['zod'] },
  { page: 'locks', packages: [] },
  { page: 'ids', packages: [], env: { ID_KEY: '0x5bd1e9955bd1e995' } },
  {
    page: 'tenants',
    packages: ['libsql', 'drizzle-orm', '@electric-sql/pglite'],
  },
  { page: 'test-your-code', packages: ['@electric-sql/pglite', 'pg', 'zod'] },
  { page: 'deploy-and-migrate', packages: ['pg'] },
  { page: 'change-in-a-deploy', packages: ['zod'] },
  { page: 'erase-data', packages: [] },
]

it.each(GUIDES)('$page prints the output that it shows', followGuide)
