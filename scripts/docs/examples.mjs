/** Turns the `@example` blocks of doc comments into modules that the compiler can check. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { filesUnder, root, SOURCES } from '../tool.mjs'

const read = (path) => readFileSync(join(root, path), 'utf8')

/** The entry point of each public value. The first entry point that exports a name wins. */
const entryOf = new Map()
for (const [, entry, names] of read('docs/reference/entry-points.md').matchAll(
  /^\| `(holdfast\S*)` \|.*\| (.*) \|$/gm,
))
  for (const name of names.replaceAll('`', '').split(', ')) if (!entryOf.has(name)) entryOf.set(name, entry)
for (const [entry, index] of [
  ['holdfast-devtools', 'race/index.ts'],
  ['holdfast-devtools', 'hunt/index.ts'],
])
  for (const [, list] of read(`devtools/src/${index}`).matchAll(/^export \{([^}]*)\}/gm))
    for (const name of list.split(',')) if (/^\s*\w+\s*$/.test(name)) entryOf.set(name.trim(), entry)

/**
 * Returns the file, line and code of each example. An example may use any public function without an import,
 * and the names of example-scope.d.ts.
 */
export function docExamples() {
  return SOURCES.flatMap((folder) => filesUnder(folder, '.ts')).flatMap((path) => {
    const source = read(path)
    return [...source.matchAll(/@example\n *\* ```ts\n([\s\S]*?)\n *\* ```/g)].map((match) => {
      const code = match[1].replace(/^ *\* ?/gm, '')
      const line = source.slice(0, match.index).split('\n').length + 1
      return { path, line, text: `${code}\n${importsOf(code, path).join('\n')}` }
    })
  })
}

function importsOf(code, path) {
  const library = /integrations\/libraries\/([\w-]+)\.ts$/.exec(path)?.[1]
  const isDeclared = (name) => new RegExp(`(const|using|import)( \\{[^}]*)? ${name}\\b`).test(code)
  const used = new Set(code.match(/(?<![.\w'])\w+(?=[(<`.,) ])/g))
  return [...used]
    .filter((name) => entryOf.has(name) && !isDeclared(name))
    .filter((name) => path.includes('devtools') || !entryOf.get(name).includes('devtools'))
    .map((name) => {
      const entry = name === 'holdfast' && library ? `holdfast/${library}` : entryOf.get(name)
      return `import { ${name} } from '${entry}'`
    })
}
