import { chromium } from 'playwright-core'

export function launchChromium() {
  const executablePath = process.env.HOLDFAST_TEST_CHROMIUM ?? '/usr/bin/chromium'
  return chromium.launch({
    executablePath,
    args: ['--disable-gpu', '--disable-lcd-text', '--font-render-hinting=none'],
  })
}
