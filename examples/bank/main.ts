/**
 * Demonstrates lost updates: concurrent clients deposit into one account, in each of the ways in `ways.ts`.
 * Exits with status 1 if a way that should be safe loses a deposit. Run with `--help` for the options.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { TemporaryPostgres } from 'holdfast-devtools/internal/postgres'
import { readArguments } from './arguments.ts'
import type { Address } from './bank.ts'
import { printConclusion, printRuns } from './print.ts'
import { type Run, runWays } from './run-ways.ts'
import { ways } from './ways.ts'

const given = readArguments(process.argv.slice(2))

// `exit` runs the hook that deletes the temporary server.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130))

const cleanUp: (() => unknown)[] = []
const runs: Run[] = []
try {
  for (const text of given.stores) {
    const address = await addressOf(text)
    for (const processes of given.processCounts) {
      const series = await runWays({ ...given, address, processes })
      runs.push(...series)
      if (!given.json) process.stdout.write(printRuns(series, ways))
    }
  }
} catch (error) {
  const { message, cause } = error as Error
  const why = cause instanceof Error ? ` (${cause.message})` : ''
  process.stderr.write(`bank: ${message}${why}\n`)
  process.exitCode = 1
} finally {
  for (const action of cleanUp.reverse()) await action()
}
const ok = process.exitCode === undefined && runs.every((run) => !run.keeps || run.lost === 0)
if (given.json) process.stdout.write(`${JSON.stringify({ runs, ok })}\n`)
else if (runs.length > 0) process.stdout.write(printConclusion(runs, given.verbose))
process.exitCode = ok ? 0 : 1

async function addressOf(text: string): Promise<Address> {
  if (text === 'sqlite') {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-bank-'))
    cleanUp.push(() => rmSync(folder, { recursive: true, force: true }))
    return { kind: 'sqlite', path: join(folder, 'bank.db') }
  }
  if (text === 'temporary') {
    const server = await TemporaryPostgres.start()
    cleanUp.push(() => server.stop())
    if (!given.json) process.stdout.write(`Started ${server.description}\n`)
    return { kind: 'postgres', url: server.url }
  }
  if (text.startsWith('sqlite:')) return { kind: 'sqlite', path: resolve(text.slice('sqlite:'.length)) }
  return { kind: 'postgres', url: text }
}
