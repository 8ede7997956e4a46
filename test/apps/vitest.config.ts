import { defineConfig } from 'vitest/config'
import { systems } from '../../vitest.config.ts'

/** Not a part of `npm test`, because each application installs its own dependencies. */
export default defineConfig({
  ...systems,
  test: { ...systems.test, include: ['test/apps/apps.test.ts'], hookTimeout: 600_000 },
})
