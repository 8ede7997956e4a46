import { Rejection } from '../../core/errors/rejection.ts'
import { plural } from '../../core/text/plural.ts'
import { importStore, listApplicationTables } from '../../maintenance/import/import-store.ts'
import { readFileSeal } from '../../store/migrations/seal-file.ts'
import type { Store } from '../../store/store.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, type Invocation, type Report } from '../command.ts'
import { type OpenedStore, STORE_OPTIONS, withStore } from '../open-store.ts'
import { Progress } from '../progress.ts'
import { terminalText } from '../terminal-text.ts'

const STAYS_SEALED = 'the file stays sealed: repeat this command to finish the move'

export const importCommand: Command = {
  name: 'store import',
  summary: 'move a store from SQLite to PostgreSQL, with its unfinished work',
  description: [
    'Stop all processes first. The command seals the file, which then rejects all writes, and copies',
    "Holdfast's tables into an unused store in one transaction. If it is interrupted, run it again.",
    'It lists your own tables, but does not copy them. Copy those before you start the application.',
  ].join('\n'),
  positionals: ['sqlite:FILE'],
  options: STORE_OPTIONS,
  examples: [
    {
      line: 'holdfast store import sqlite:shop.db --store postgres://deploy@db/shop',
      does: 'move the store in shop.db',
    },
  ],
  async run(invocation) {
    const [source = ''] = invocation.positionals
    if (!/^sqlite:/i.test(source))
      throw usageError('the store to import must be a file, such as sqlite:shop.db')
    return withStore(
      { ...invocation, values: { store: source } },
      ({ store }) =>
        withStore(invocation, (target) => report(invocation, store, target), { anyVersion: true }),
      { anyVersion: true, isNamed: true },
    )
  },
}

async function report({ io }: Invocation, file: Store, target: OpenedStore): Promise<Report> {
  if (target.kind !== 'postgres')
    throw usageError('the target must be in PostgreSQL: pass --store postgres://…')
  const applicationTables = await listApplicationTables(file)
  const progress = new Progress(io)
  try {
    const tables = await importStore(file, target, progress)
    const rows = Object.values(tables ?? {}).reduce((sum, count) => sum + count, 0)
    const text = [
      tables === undefined
        ? 'the file has already been imported, so nothing was changed'
        : `imported ${plural(rows, 'row')}; the row counts match, and the file is sealed`,
    ]
    if (applicationTables.length > 0)
      text.push(
        'this command does not copy your own tables; copy them before you start:',
        ...applicationTables.map((name) => `  ${name}`),
      )
    const data = { wasAlreadyImported: tables === undefined, rows, tables: tables ?? {}, applicationTables }
    return { exitCode: EXIT.ok, text, data }
  } catch (error) {
    const isRejected = error instanceof Rejection && error.code === 'USAGE'
    if (!isRejected && (await readFileSeal(file).catch(() => undefined)))
      io.err(terminalText([STAYS_SEALED], io))
    throw error
  } finally {
    progress.end()
  }
}
