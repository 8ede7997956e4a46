/** The tests that need Java: `npm run test:kafka`. */
import { defineConfig } from 'vitest/config'
import { systems } from '../../vitest.config.ts'

export default defineConfig({
  ...systems,
  test: {
    ...systems.test,
    name: 'kafka',
    include: ['test/kafka/**/*.test.ts'],
    exclude: [],
    globalSetup: 'test/kafka/global-setup.ts',
    maxWorkers: 2,
    reporters: 'verbose', // shows the reason of a skip
    silent: 'passed-only',
  },
})
