import { defineConfig } from 'vitest/config'
import { systems } from '../../vitest.config.ts'

export default defineConfig({
  test: {
    projects: [{ ...systems, test: { ...systems.test, include: ['test/interrupted/endless.ts'] } }],
  },
})
