#!/usr/bin/env node
import { type Io, processIo } from './io.ts'
import { readVersion } from './version.ts'

/** Scripts often ask for the version, and loading the commands takes several times as long as starting Node. */
async function run(argv: readonly string[], io: Io): Promise<number> {
  if (argv.join() !== '--version') return (await import('./run-cli.ts')).runCli(argv, io)
  io.out(`${readVersion()}\n`)
  return 0
}

const exitCode = await run(process.argv.slice(2), processIo())
// Flush the output and exit explicitly, because a user's module may have left servers or pools open.
for (const stream of [process.stdout, process.stderr]) {
  await new Promise<void>((resolve) => stream.write('', () => resolve()))
}
process.exit(exitCode)
