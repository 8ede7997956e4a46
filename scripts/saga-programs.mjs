/**
 * Runs random saga programs in three setups: SQLite, PostgreSQL, and both together.
 * HOLDFAST_SAGA_PROGRAMS sets the number of programs per setup.
 */
import { run } from './tool.mjs'

process.env.HOLDFAST_SAGA_PROGRAMS ??= '375'
process.exit(run('vitest', ['run', 'test/saga/programs.fault.test.ts']))
