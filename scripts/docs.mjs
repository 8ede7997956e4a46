/**
 * `npm run docs` regenerates the page of errors. `npm run docs -- pictures` also retakes the README's
 * pictures.
 */
import { buildIfStale, runOrExit } from './tool.mjs'

const args = process.argv.slice(2)
if (args.some((arg) => arg !== 'pictures')) {
  console.error('Usage: npm run docs [-- pictures]')
  process.exit(64)
}

runOrExit(process.execPath, ['--import', 'tsx', 'scripts/errors-page.mjs'])
if (args.includes('pictures')) {
  buildIfStale()
  for (const script of ['scripts/race-picture.ts', 'scripts/studio/picture.ts']) {
    runOrExit(process.execPath, ['--import', 'tsx', script])
  }
}
