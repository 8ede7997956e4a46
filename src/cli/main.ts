#!/usr/bin/env node
import { processIo } from './io.ts'
import { runCli } from './run-cli.ts'

const exitCode = await runCli(process.argv.slice(2), processIo())
// Flush the output and exit explicitly, because a user's module may have left servers or pools open.
for (const stream of [process.stdout, process.stderr]) {
  await new Promise<void>((resolve) => stream.write('', () => resolve()))
}
process.exit(exitCode)
