/** Lists the versions of Holdfast's schema. To change a table, see docs/contributing/migrations.md. */

import type { Migration } from '../store/migrations/migration.ts'
import postgres1 from './1.postgres.ts'
import sqlite1 from './1.sqlite.ts'
import postgres2 from './2.postgres.ts'
import sqlite2 from './2.sqlite.ts'

export const migrations: readonly Migration[] = [
  { version: 1, readableFrom: 1, postgres: postgres1, sqlite: sqlite1 },
  { version: 2, readableFrom: 1, postgres: postgres2, sqlite: sqlite2 },
]
