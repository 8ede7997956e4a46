import { defineConfig } from 'vitest/config'
import { systems } from '../../vitest.config.ts'

/** Not a part of `npm test`, because it needs Chromium. */
export default defineConfig({
  ...systems,
  test: { ...systems.test, include: ['test/studio/browser.test.ts'], silent: 'passed-only' },
})
