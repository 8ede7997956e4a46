import { printAge } from '../../core/text/print-age.ts'
import { findDroppedTables } from '../../maintenance/missing-tables.ts'
import { migrations } from '../../migrations/index.ts'
import { type MigrationProgress, migrate, pendingSteps } from '../../store/migrations/migration-runner.ts'
import { printMigrations } from '../../store/migrations/print-migrations.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation } from '../command.ts'
import { withEveryStore } from '../every-store.ts'
import { STORE_OPTIONS, withUnconnectedStore } from '../open-store.ts'
import { splitLines, terminalText } from '../terminal-text.ts'

export const migrateCommand: Command = {
  name: 'migrate',
  summary: "create Holdfast's tables, or upgrade them to the newest version",
  description: [
    'Migrations have no timeout. If a table is locked, the command waits about a second, lets other writers through, and retries.',
    'If several processes run it concurrently, only one of them migrates.',
    "This is the only command whose database role needs the privilege to create Holdfast's tables.",
  ].join('\n'),
  options: {
    ...STORE_OPTIONS,
    print: { type: 'boolean', summary: 'print SQL that upgrades any schema version; does not connect' },
    dialect: {
      type: 'string',
      value: 'NAME',
      summary: 'with --print: postgres or sqlite, instead of a store',
    },
    'outside-transaction': {
      type: 'boolean',
      summary: 'with --print: print the steps that cannot run in a transaction',
    },
    'dry-run': { type: 'boolean', summary: 'list the pending migrations without applying them' },
  },
  examples: [
    { line: 'holdfast migrate', does: 'create the tables in the database configured in holdfast.config.ts' },
    { line: 'holdfast migrate --store sqlite:shop.db', does: 'create the tables in a file' },
    {
      line: 'holdfast migrate --store postgres://deploy@db/shop --schema jobs',
      does: 'use a PostgreSQL schema other than holdfast',
    },
    {
      line: 'holdfast migrate --print --dialect postgres > holdfast.sql',
      does: 'write the SQL to a file for your own migration tool',
    },
  ],

  async run(invocation) {
    if (hasFlag(invocation, 'print') && hasFlag(invocation, 'dry-run')) {
      throw usageError('--print and --dry-run cannot be combined: choose one')
    }
    if (hasFlag(invocation, 'print'))
      return withUnconnectedStore(invocation, (store) => {
        const sql = printMigrations(store, migrations, hasFlag(invocation, 'outside-transaction'))
        return { exitCode: EXIT.ok, text: splitLines(sql.trimEnd() || '-- no steps'), data: { sql } }
      })
    for (const name of ['dialect', 'outside-transaction'])
      if (invocation.values[name] !== undefined) throw usageError(`--${name} needs --print`)
    const dryRun = hasFlag(invocation, 'dry-run')
    return withEveryStore(
      invocation,
      async ({ store, label }) => {
        const steps = dryRun
          ? (await pendingSteps(store, migrations)).map(({ name }) => name)
          : await migrate(store, migrations, (progress) => printProgress(invocation, progress))
        const problems = await findDroppedTables(store)
        const lines = steps.map((step) => `  ${step}`)
        const ifChanged = dryRun ? 'would migrate' : 'migrated'
        const ifUnchanged =
          problems.length === 0 ? 'the tables are up to date' : 'there is nothing to migrate'
        return {
          exitCode: problems.length === 0 ? EXIT.ok : EXIT.problem,
          text: [
            `${label}: ${steps.length > 0 ? ifChanged : ifUnchanged}`,
            ...lines,
            ...problems.map((p) => `${p}; run "holdfast doctor" for advice`),
          ],
          data: { store: label, dryRun, steps, problems },
        }
      },
      { create: !dryRun, anyVersion: true, isNamed: true },
    )
  },
}

/** If the output is piped, quick steps print no progress, because the final report lists them. */
function printProgress({ io }: Invocation, { step, state, elapsedMs }: MigrationProgress): void {
  const text = {
    started: 'started',
    running: `running for ${printAge(elapsedMs)}`,
    blocked: `blocked by a lock of another session for ${printAge(elapsedMs)}; retrying`,
    left: 'left unfinished',
  }
  if (state !== 'started' || io.columns !== undefined) io.err(terminalText([`${step}: ${text[state]}`], io))
}
