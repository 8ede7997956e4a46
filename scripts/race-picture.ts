/**
 * `npm run docs -- pictures` runs the example race and saves a screenshot of its HTML report for the README.
 */
import assert from 'node:assert'
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { launchChromium } from '../packages/holdfast/test/admin/studio/chromium.ts'

const REPORT = '.cache/race.html'

mkdirSync('.cache', { recursive: true })
const command = [
  'packages/holdfast/dist/cli/main.js',
  'race',
  'examples/races/withdraw.race.mjs',
  '--html',
  REPORT,
]
assert.equal(spawnSync(process.execPath, command, { stdio: 'inherit' }).status, 1, 'the race was not found')

const browser = await launchChromium()
const page = await browser.newPage({ viewport: { width: 1100, height: 1100 } })
await page.setContent(readFileSync(REPORT, 'utf8'))
const first = await page.getByText('two withdrawals: lost update').boundingBox()
const last = await page.locator('p', { hasText: 'Remedy:' }).boundingBox()
assert(first && last, 'the report has no finding')
const top = first.y - 12
const clip = { x: 0, y: top, width: 1100, height: last.y + last.height + 12 - top }
await page.screenshot({ path: 'docs/images/race.png', clip })
await browser.close()
