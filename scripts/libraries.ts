/**
 * Tests the integration with each ORM and query builder, in its oldest and newest supported version.
 * Uses Node 24, because some of these libraries need a newer Node than Holdfast does.
 */
import { spawnSync } from 'node:child_process'
import { install } from '../test/libraries/install.ts'
import { nodeBinary } from '../test/support/node-binary.ts'

const versions = ['oldest', 'newest']
for (const version of versions) install(version)
const { status } = spawnSync(
  nodeBinary('24'),
  ['node_modules/vitest/vitest.mjs', 'run', 'test/libraries', ...process.argv.slice(2)],
  {
    stdio: 'inherit',
    env: { ...process.env, HOLDFAST_TEST_LIBRARIES: versions.join() },
  },
)
process.exit(status ?? 1)
