/** The tests that need Python. `npm run test:python` prepares and runs them. */
import { defineConfig } from 'vitest/config'
import { systems } from '../../vitest.config.ts'

export default defineConfig({
  ...systems,
  test: {
    ...systems.test,
    name: 'python',
    include: ['test/python/**/*.test.ts'],
    exclude: [],
    maxWorkers: 2,
    silent: 'passed-only',
  },
})
