/** Runs a command, and dies at the failpoint that the first argument names. */
import { failpoints } from '../../../src/api/testing/failpoints.ts'
import { processIo } from '../../../src/cli/io.ts'
import { runCli } from '../../../src/cli/run-cli.ts'

const [point = '', ...args] = process.argv.slice(2)
failpoints.arm(point, 'kill')
process.exit(await runCli(args, processIo()))
