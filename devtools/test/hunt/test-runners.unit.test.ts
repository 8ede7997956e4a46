import { expect, it } from 'vitest'
import { root } from '#support/checkout'
import { adjustRunner } from '../../src/hunt/adapters/node/test-runners.ts'

const FILE = '/app/test/api/[id].test.js'

function adjusted(runner: string, args: string): string[] {
  const argv = ['node', `${root}/node_modules/${runner}`, ...args.split(' ')]
  adjustRunner(argv, FILE)
  return argv.slice(2).filter((arg) => !/Timeout=|passWithNoTests/.test(arg))
}

// Jest and Vitest run every file that matches any pattern, so adding a pattern cannot narrow the run to one file.
it('makes Jest ignore all other files, although the command has patterns of its own', () => {
  const args = adjusted('jest/bin/jest.js', 'test/api --runInBand')
  const ignored = new RegExp(String(args.at(-1)).replace('--testPathIgnorePatterns=', ''))
  const files = [FILE, `${FILE}x`, '/app/test/api/i.test.js', '/app/test/api/other.test.js']
  expect([args.slice(0, 2), files.filter((file) => !ignored.test(file))]).toEqual([
    ['test/api', '--runInBand'],
    [FILE],
  ])
})

it.each([
  ['run test/api test/e2e', 'run'],
  ['test/api --no-file-parallelism', '--no-file-parallelism'],
  ['run --config test/api.config.ts --project=api test/api', 'run --config test/api.config.ts --project=api'],
  ['run --no-isolate test/api', 'run --no-isolate'],
])("replaces Vitest's filters in %s", (given, kept) => {
  expect(adjusted('vitest/vitest.mjs', given)).toEqual([...kept.split(' '), FILE])
})
