/** `npm run example -- NAME [options]` builds if needed, and runs an example. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { buildIfStale, root } from './tool.mjs'

const EXAMPLES = {
  'food-delivery': [
    'dist/examples/food-delivery/main.js',
    'four services that are killed as they take orders',
  ],
  bank: ['dist/examples/bank/main.js', 'lost updates on a busy account, and their remedies'],
  shards: ['dist/examples/shards/main.js', 'one shop on two stores'],
  thriftpy: ['dist/examples/thriftpy/main.js', 'three Python services'],
  studio: ['scripts/studio/main.ts', 'the dashboard of a shop with stuck orders'],
  nestjs: ['scripts/apps/main.ts', 'an application with NestJS and Prisma', 'nestjs'],
  fastify: ['scripts/apps/main.ts', 'an application with Fastify and Drizzle', 'fastify'],
}

const [name, ...args] = process.argv.slice(2)
if (!Object.hasOwn(EXAMPLES, name)) {
  const lines = Object.entries(EXAMPLES).map(([known, [, summary]]) => `  ${known.padEnd(15)}${summary}`)
  console.error(['Usage: npm run example -- NAME [options]', '', ...lines].join('\n'))
  process.exit(64)
}

buildIfStale()
const [file, , ...fixed] = EXAMPLES[name]
if (file.endsWith('.ts')) await import('tsx')
// The example runs in this process, so that it receives signals directly.
process.argv.splice(1, Number.POSITIVE_INFINITY, join(root, file), ...fixed, ...args)
await import(pathToFileURL(process.argv[1]).href)
