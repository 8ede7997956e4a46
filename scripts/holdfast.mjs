/** Runs the command line from a checkout; builds first if a source file has changed. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { buildIfStale, root } from './tool.mjs'

buildIfStale()
const main = join(root, 'dist/cli/main.js')
process.argv[1] = main
await import(pathToFileURL(main).href)
