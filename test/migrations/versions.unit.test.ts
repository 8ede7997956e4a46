/**
 * Keeps released schema versions unchanged. If this test fails, add a migration instead of updating the
 * recorded file: docs/contributing/migrations.md.
 */

import { readdirSync, readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { ALL_PARTITIONS } from '../../src/messaging/outbox/partitions.ts'
import { MOVE_MAX, READ_BYTES_MAX } from '../../src/messaging/queue/step-function.ts'
import { migrations } from '../../src/migrations/index.ts'
import { AHEAD_MS } from '../../src/primitives/worker/due-floor.ts'
import { LEAF_SHIFT, SUM_MASK } from '../../src/replication/replica/sums/bits.ts'
import { CHANNEL, NOTICE_BYTES_MAX } from '../../src/store/notifications.ts'
import { eraOfQueue } from '../../src/store/sql/server-changes.ts'
import { SCHEMA_VERSION } from '../../src/store/transaction/schema-check.ts'
import { REFUSED_CALL, TAKES_STARTS, WORK_EXPIRES } from '../../src/work/rows/conditions.ts'
import { WORK_ID_LENGTH_MAX } from '../../src/work/rows/rows.ts'
import { MAX_INPUT_BYTES } from '../../src/work/rows/value.ts'

const FOLDER = new URL('../../src/migrations/', import.meta.url)

const DIALECTS = ['postgres', 'sqlite'] as const
const recorded = (file: string): string => readFileSync(new URL(`versions/${file}`, import.meta.url), 'utf8')

/** The file of version 1 is the whole script that its release has printed for tables without a schema. */
it.each(DIALECTS)('has the statements that were released as version 1 on %s', (dialect) => {
  const released = recorded(`1.${dialect}.sql`).replaceAll('--> statement-breakpoint\n', '')
  const statements = migrations[0]?.[dialect] ?? []
  const unqualified = statements.map((text) =>
    text.replaceAll('@schema@.', '').replace(' set search_path = pg_catalog, pg_temp', ''),
  )
  expect(released).toContain(`${unqualified.join(';\n')};\n`)
  // Neither the first statement nor the last is missing.
  const rest = released.replace(unqualified.join(';\n'), '')
  expect(rest.match(/create (table|index|trigger) .*"holdfast_\w+"/g)).toEqual([
    'create table if not exists "holdfast_schema"',
  ])
})

/** make-dumps.ts writes these files at a release. */
it.each(readdirSync(new URL('versions', import.meta.url)).filter((file) => !file.startsWith('1.')))(
  'has the statements that were released in %s',
  (file) => {
    const [version, dialect] = file.split('.') as [string, 'postgres' | 'sqlite']
    expect(`${migrations[Number(version) - 1]?.[dialect].join(';\n')};\n`).toBe(recorded(file))
  },
)

it('has a migration for every schema version up to the current one', () => {
  expect(migrations.map(({ version }) => version)).toEqual(
    Array.from({ length: SCHEMA_VERSION }, (_, i) => i + 1),
  )
})

it('has one file for each version and database, which depends on nothing', () => {
  const files = readdirSync(FOLDER).filter((file) => file !== 'index.ts')
  expect(files.sort()).toEqual(
    migrations.flatMap(({ version }) => [`${version}.postgres.ts`, `${version}.sqlite.ts`]),
  )
  for (const file of files) expect(readFileSync(new URL(file, FOLDER), 'utf8')).not.toMatch(/^import |\$\{/m)
})

/** To change one of these, replace the function or the index in a new version, and keep old processes working. */
it.each([
  ALL_PARTITIONS.postgres,
  eraOfQueue('@schema@."holdfast_queue_pending"'),
  `moved >= ${MOVE_MAX.messages} or moved_bytes >= ${MOVE_MAX.bytes}`,
  `bytes_before < ${READ_BYTES_MAX}`,
  `now_ms + ${AHEAD_MS} end`,
  `pg_notify('${CHANNEL}'`,
  `length(notice) <= ${NOTICE_BYTES_MAX}`,
  `key_hash >> ${LEAF_SHIFT}`,
  `digest & ${SUM_MASK}`,
  `errcode = '${REFUSED_CALL.stale}'`,
  `errcode = '${REFUSED_CALL.conflict}'`,
  TAKES_STARTS,
  WORK_EXPIRES,
  `length(id) between 1 and ${WORK_ID_LENGTH_MAX}`,
  `octet_length(input) <= ${MAX_INPUT_BYTES}`,
])('agrees with the code on %s', (text) => {
  expect(migrations.flatMap((migration) => migration.postgres).join('\n')).toContain(text)
})
