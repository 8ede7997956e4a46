/** `npm run example -- NAME [options]` builds if needed, and runs an example. Without a name, it lists them. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { buildIfStale, root } from './tool.mjs'

const EXAMPLES = {
  'food-delivery': [
    'out/examples/food-delivery/main.js',
    'four services that get killed while they take orders',
  ],
  microservices: [
    'out/examples/microservices/main.js',
    'an order, a refund and an outage in three small services',
  ],
  bank: ['out/examples/bank/main.js', 'lost updates on a busy account, and how to prevent them'],
  locks: ['out/examples/locks/main.js', 'a paused lock holder or leader, with and without fencing'],
  ids: ['out/examples/ids/main.js', 'ids that do not reveal how many orders you have'],
  shards: ['out/examples/shards/main.js', 'a shop sharded across two databases'],
  thriftpy: ['out/examples/thriftpy/main.js', 'a distributed transaction in Python (needs Python)'],
  studio: ['examples/studio/main.ts', 'the dashboard of a shop with stuck orders and jobs'],
  nestjs: ['scripts/apps/main.ts', 'a NestJS application with Prisma', 'nestjs'],
  fastify: ['scripts/apps/main.ts', 'a Fastify application with Drizzle', 'fastify'],
}

const OTHERS = {
  'npm start': 'the food-delivery demo',
  'npm start -- --flow saga': 'each order as a saga',
  'npm start -- --flow two-phase': 'two-phase commit across two databases',
  'npm start -- --flow replicas': 'replicas that merge after a partition',
  'npm run holdfast -- hunt --example': 'find a race and generate a test for it',
}

const LIST = [
  'Usage: npm run example -- NAME [options]',
  '',
  ...Object.entries(EXAMPLES).map(([known, [, summary]]) => `  ${known.padEnd(15)}${summary}`),
  '',
  'Other commands:',
  '',
  ...Object.entries(OTHERS).map(([command, summary]) => `  ${command.padEnd(37)}${summary}`),
  '',
  'Read next: examples/README.md',
].join('\n')

const [name = '--help', ...args] = process.argv.slice(2)
if (name === '--help') {
  console.log(LIST)
  process.exit(0)
}
if (!Object.hasOwn(EXAMPLES, name)) {
  console.error(`unknown example "${name}"\n\n${LIST}`)
  process.exit(64)
}

buildIfStale()
const [file, , ...fixed] = EXAMPLES[name]
if (file.endsWith('.ts')) await import('./from-sources.mjs')
// The example runs in this process, so that it receives signals directly.
process.argv.splice(1, Number.POSITIVE_INFINITY, join(root, file), ...fixed, ...args)
await import(pathToFileURL(process.argv[1]).href)
