/** `npm run docs -- pictures` updates the studio screenshot in the README. Install the font Inter first. */

import { startExample } from '../../examples/studio/example.ts'
import { launchChromium } from '../../test/studio/chromium.ts'

const { url } = await startExample()
const browser = await launchChromium()
const page = await browser.newPage({ viewport: { width: 1360, height: 1000 } })
page.setDefaultTimeout(120_000)
await page.goto(url)
await page.getByRole('link', { name: /running in export-orders/ }).waitFor()
await page.getByText(/gone in/).waitFor()
await page.screenshot({ path: 'docs/images/studio.png' })
await browser.close()
process.exit(0)
