/**
 * Type-checks the code blocks of the documentation and the examples of doc comments. Checks that relative links
 * point to existing targets, and that the index lists every page.
 *
 * A block marked `ts` must be a complete module. Mark a block `ts fragment` to skip the type check. If a block
 * begins with a comment such as `// app.ts`, the other blocks of its page can import it under that name.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { sidebar } from '../site/pages.mjs'
import { docExamples } from './docs/examples.mjs'
import { filesUnder, root, run } from './tool.mjs'

/** A link to a test quotes words of its title after this prefix. Browsers scroll to them. */
const TEXT_FRAGMENT = ':~:text='

const pages = [
  ...['README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'clients/python/README.md', 'bench/README.md'],
  ...filesUnder('docs', '.md'),
  ...filesUnder('devtools/docs', '.md'),
  ...filesUnder('examples', '.md'),
]
const problems = []

const folder = join(root, '.cache', 'docs')
rmSync(folder, { recursive: true, force: true })

for (const page of pages) {
  const { code, prose } = parse(readFileSync(join(root, page), 'utf8'))
  for (const { info, line, text } of code) {
    if (info !== 'ts') continue
    writeModule('pages', { path: page, line, text })
  }
  for (const { target, line } of linksOf(prose)) {
    const reason = brokenLink(page, target)
    if (reason !== undefined) problems.push(`${page}:${line}  ${target}: ${reason}`)
  }
}

try {
  sidebar()
} catch (error) {
  problems.push(error.message)
}

for (const example of docExamples()) writeModule('comments', example)

// The pages are compiled separately, so that they cannot use the names that the examples assume.
for (const [kind, files] of [
  ['pages', []],
  ['comments', [join(root, 'scripts/docs/example-scope.d.ts')]],
]) {
  const config = join(folder, kind, 'tsconfig.json')
  writeFileSync(config, JSON.stringify({ extends: join(root, 'tsconfig.json'), include: ['**/*.ts'], files }))
  if (run('tsc', ['-p', relative(root, config)]) !== 0)
    problems.push(`a ts block of the ${kind} does not compile; the line numbers above match its source file`)
}

for (const problem of problems) console.error(problem)
process.exit(problems.length > 0 ? 1 : 0)

/** Pads the code with empty lines, so that line numbers in compiler errors match the source. */
function writeModule(kind, { path, line, text }) {
  const own = join(folder, kind, path.replaceAll('/', '.'))
  mkdirSync(own, { recursive: true })
  const named = /^\/\/ ([\w.-]+\.ts)\n/.exec(text)?.[1]
  const name = named === undefined || existsSync(join(own, named)) ? `${line}.ts` : named
  writeFileSync(join(own, name), `${'\n'.repeat(line)}${text}\nexport {}\n`)
}

/** Splits a page into its fenced blocks and the lines between them (blocks become empty lines). */
function parse(markdown) {
  const code = []
  let open
  const prose = markdown.split('\n').map((text, index) => {
    const fence = /^\s*(`{3,}|~{3,})\s*(.*?)\s*$/.exec(text)
    if (open === undefined) {
      if (fence === null) return text
      open = { fence: fence[1], info: fence[2], line: index + 1, lines: [] }
    } else if (fence?.[2] === '' && fence[1].startsWith(open.fence)) {
      code.push({ info: open.info, line: open.line, text: open.lines.join('\n') })
      open = undefined
    } else {
      open.lines.push(text)
    }
    return ''
  })
  return { code, prose }
}

function linksOf(prose) {
  const link = /\]\(\s*<?([^)\s>]+)>?(?:\s+"[^"]*")?\s*\)|\b(?:src|href)="([^"]+)"|^\[[^\]]+\]:\s+(\S+)/g
  return prose.flatMap((text, index) =>
    [...text.replace(/`[^`]*`/g, '').matchAll(link)].map((match) => ({
      target: match[1] ?? match[2] ?? match[3],
      line: index + 1,
    })),
  )
}

function brokenLink(page, target) {
  if (/^[a-z][a-z+.-]*:/i.test(target)) return undefined
  const [path, anchor] = target.split('#')
  const file = path === '' ? join(root, page) : join(root, dirname(page), decodeURIComponent(path))
  if (!existsSync(file)) return 'no such file'
  if (anchor?.startsWith(TEXT_FRAGMENT)) {
    const text = decodeURIComponent(anchor.slice(TEXT_FRAGMENT.length))
    return readFileSync(file, 'utf8').includes(text) ? undefined : 'no such text'
  }
  if (anchor === undefined || statSync(file).isDirectory() || !file.endsWith('.md')) return undefined
  return anchorsOf(readFileSync(file, 'utf8')).includes(anchor) ? undefined : 'no such heading'
}

/** Returns the anchors that GitHub generates for the headings of a page. */
function anchorsOf(markdown) {
  const seen = new Map()
  return parse(markdown).prose.flatMap((text) => {
    const heading = /^#{1,6}\s+(.*?)\s*#*$/.exec(text)?.[1]
    if (heading === undefined) return [...text.matchAll(/\b(?:id|name)="([^"]+)"/g)].map(([, id]) => id)
    const plain = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').toLowerCase()
    const slug = plain.replace(/[^\p{L}\p{N}\p{M}_ -]/gu, '').replaceAll(' ', '-')
    const before = seen.get(slug) ?? 0
    seen.set(slug, before + 1)
    return [before === 0 ? slug : `${slug}-${before}`]
  })
}
