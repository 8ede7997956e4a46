/** Enforces the structure that docs/architecture.md describes: layers, no cycles, and small folders. */
import { posix } from 'node:path'
import { importsOf } from './sources.mjs'
import { filesUnder, SOURCES } from './tool.mjs'

/** The folders of each package, from the bottom up. A folder may import only the folders in earlier rows. */
const LAYERS = {
  holdfast: [
    ['core'],
    ['store'],
    ['primitives'],
    ['concurrency', 'messaging', 'id'],
    ['participant', 'two-phase', 'replication'],
    ['work'],
    ['admin', 'migrations'],
    ['studio'],
    ['api'],
    ['shards'],
    ['integrations'],
    ['maintenance', 'serve'],
    ['cli'],
    ['index.ts', 'internal.ts'],
  ],
  devtools: [['ports.ts'], ['sql', 'postgres'], ['race'], ['hunt'], ['index.ts', 'cli']],
}

/** Only the command line chooses an adapter. Other code receives a store, a broker or a lock engine. */
const ADAPTER =
  /^(?:store\/(?:postgres|sqlite)|messaging\/broker\/(?:kafka|nats|rabbitmq)|concurrency\/lock\/(?:etcd|redis|zookeeper))\//

/** The libraries of the production package, each with the place that may import it. The tools may use any. */
const LIBRARIES = [
  [/^(node:|valibot$)/, ''],
  [/^croner$/, 'work/schedules/'],
  [/^(pg|postgres|knex|typeorm)$/, 'integrations/libraries/'], // only types
  [/^@nestjs\//, 'integrations/nestjs/'],
  [/^@opentelemetry\/api$/, 'integrations/opentelemetry/'], // only types; check-packages.mjs verifies that
  [/^(preact|uplot)\b/, 'studio/app/'], // bundled
  [/^(?!holdfast)/, 'cli/'],
]

const MAX_FILES_PER_FOLDER = 30

const isBuilt = (path) => /(^|\/)(dist|\.cache|__pycache__)\//.test(path)
const filesIn = (...folders) =>
  folders.flatMap((folder) => filesUnder(folder, '')).filter((path) => !isBuilt(path))
const code = filesIn(...SOURCES, 'test', 'devtools/test', 'devtools/example', 'bench', 'scripts')
const imports = code.filter((path) => /\.(tsx?|[cm]js)$/.test(path)).flatMap(importsOf)
const inSource = imports.filter(({ path }) => placeOf(path) !== undefined)
if (inSource.length === 0) throw new Error('found no imports in the sources')

const problems = [
  ...inSource.flatMap((one) => {
    const reason = one.target === undefined ? libraryViolation(one) : layerViolation(one)
    return reason === undefined ? [] : [`${one.at}  '${one.specifier}': ${reason}`]
  }),
  ...cyclesAmong(imports, ({ path, target }) => [path, target]),
  ...cyclesAmong(inSource, siblingsOf).filter((cycle) => /^import cycle: .*\/( |$)/m.test(cycle)),
  ...fullFolders([...code, ...filesIn('docs')]),
]
for (const problem of problems) console.error(problem)
process.exit(problems.length > 0 ? 1 : 0)

/** Returns the package, the path inside its `src`, and the layer of a source file. */
function placeOf(path) {
  const [, name = 'holdfast', inner] = /^(?:(devtools)\/)?src\/(.+)$/.exec(path) ?? []
  if (inner === undefined) return undefined
  const [folder] = inner.split('/')
  return { name, inner, folder, layer: LAYERS[name].findIndex((row) => row.includes(folder)) }
}

function libraryViolation({ path, specifier }) {
  const { name, inner } = placeOf(path)
  if (name === 'devtools') return undefined
  const isAllowed = LIBRARIES.some(([pattern, place]) => pattern.test(specifier) && inner.startsWith(place))
  return isAllowed ? undefined : 'only cli may import this package; the application must pass its driver in'
}

function layerViolation({ path, specifier, target }) {
  const [from, to] = [placeOf(path), placeOf(target)]
  if (to === undefined) return 'the imported file is outside src'
  if (from.layer === -1) return `add ${from.folder} to LAYERS in scripts/check-imports.mjs`
  if (from.name !== to.name) {
    if (from.name === 'holdfast') return 'the production package must not import the tools'
    return specifier.startsWith('.') ? 'import holdfast or holdfast/internal instead' : undefined
  }
  const [adapter] = ADAPTER.exec(to.inner) ?? []
  if (
    adapter !== undefined &&
    !['cli', 'api', 'shards'].includes(from.folder) &&
    !from.inner.startsWith('integrations/libraries/') &&
    !from.inner.startsWith(adapter)
  ) {
    return 'only cli may import an adapter'
  }
  return from.folder === to.folder || to.layer < from.layer
    ? undefined
    : `${from.folder} must not import ${to.folder}`
}

/**
 * Returns the two entries of one folder that an import connects. Each is a file or a subfolder. For example,
 * an import of `a/c/y.ts` in `a/b/x.ts` connects `a/b/` with `a/c/`.
 */
function siblingsOf({ path, target }) {
  const both = [path, target].map((one) => one.split(/(?<=\/)/))
  const depth = both[0].findIndex((part, index) => part !== both[1][index])
  return both.map((parts) => parts.slice(0, depth + 1).join(''))
}

/** Describes a cycle for each back edge of a depth-first search. `endsOf` returns the nodes of an import. */
function cyclesAmong(all, endsOf) {
  const edges = new Map()
  for (const one of all.filter(({ target }) => target !== undefined)) {
    const [from, to] = endsOf(one)
    edges.set(from, (edges.get(from) ?? new Map()).set(to, one))
  }
  const cycles = []
  const finished = new Set()
  const visit = (node, trail) => {
    if (trail.includes(node)) {
      const nodes = [...trail.slice(trail.indexOf(node)), node]
      const steps = nodes.slice(1).map((to, index) => edges.get(nodes[index]).get(to))
      const lines = steps.map(({ at, specifier }) => `\n  ${at}  '${specifier}'`)
      cycles.push(`import cycle: ${nodes.join(' -> ')}${lines.join('')}`)
    } else if (!finished.has(node)) {
      for (const next of edges.get(node)?.keys() ?? []) visit(next, [...trail, node])
      finished.add(node)
    }
  }
  for (const node of edges.keys()) visit(node, [])
  return cycles
}

function fullFolders(files) {
  const counts = new Map()
  for (const folder of files.map(posix.dirname)) counts.set(folder, (counts.get(folder) ?? 0) + 1)
  return [...counts]
    .filter(([, count]) => count > MAX_FILES_PER_FOLDER)
    .map(([folder, count]) => `${folder} has ${count} files at its top; move one concern into a subfolder`)
}
