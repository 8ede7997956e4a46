/** `npm run docs -- pictures` hunts the bundled example, and saves a screenshot of its report. */
import assert from 'node:assert'
import { spawnSync } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { tempFolder } from '#support/files'
import { launchChromium } from '../../test/studio/chromium.ts'

using folder = tempFolder('picture')
chmodSync(folder.path, 0o755)
const command = [resolve('dist/cli/main.js'), 'hunt', '--example']
assert.equal(spawnSync(process.execPath, command, { cwd: folder.path }).status, 1, 'the race was not found')

const browser = await launchChromium()
const page = await browser.newPage({ viewport: { width: 1100, height: 760 } })
await page.setContent(readFileSync(folder.file('hunt-example/report.html'), 'utf8'))
await page.screenshot({ path: 'docs/images/hunt.png' })
await browser.close()
