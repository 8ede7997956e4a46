/** Converts the Markdown of the repository, which is written for GitHub, into the pages of the site. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { filesUnder, root } from '../scripts/tool.mjs'

/** Maps each source file to its path in the site. */
export const PAGES = new Map([
  ['site/home.md', 'index.md'],
  ['README.md', 'overview.md'],
  ['CHANGELOG.md', 'changelog.md'],
  ['CONTRIBUTING.md', 'contributing/index.md'],
  ['clients/python/README.md', 'your-stack/python.md'],
  ...filesUnder('devtools/docs', '.md').map((path) => [
    path,
    path.replace('docs/', '').replace('README', 'index'),
  ]),
  ...filesUnder('examples', 'README.md').map((path) => [
    path,
    path === 'examples/README.md' ? 'examples/index.md' : `examples/${posix.basename(dirname(path))}.md`,
  ]),
  ...filesUnder('docs', '.md', '.svg', '.png').map((path) => [
    path,
    path === 'docs/README.md' ? 'contents.md' : path.slice('docs/'.length).replace('README', 'index'),
  ]),
])

const { GITHUB_SERVER_URL, GITHUB_REPOSITORY, GITHUB_SHA } = process.env
/** Links to source files need the address of the repository, which only the workflow knows. */
const SOURCES = GITHUB_REPOSITORY && `${GITHUB_SERVER_URL}/${GITHUB_REPOSITORY}/blob/${GITHUB_SHA}`

export function write(file, content) {
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, content)
}

/** `addresses` has the entry point, name and URL of everything in the API reference. */
export function writePage(folder, source, addresses) {
  const content = readFileSync(join(root, source))
  write(
    join(folder, PAGES.get(source)),
    source.endsWith('.md') ? convert(`${content}`, source, addresses) : content,
  )
}

function convert(markdown, source, addresses) {
  const text = source.endsWith('entry-points.md') ? linkValues(markdown, addresses) : markdown
  const link = /^```[\s\S]*?^```|\[([^\]]*)\]\((?![a-z]+:|#|\/)([^)#\s]+)(#[^)\s]*)?\)/gm
  const linked = text.replace(link, (all, label, path, anchor = '') => {
    if (label === undefined) return all
    const target = posix.join(posix.dirname(source), path)
    if (PAGES.has(target)) return `[${label}](/${PAGES.get(target)}${anchor})`
    // On GitHub, the name of a type links to its source. Here it links to the reference.
    const api = addresses.find(({ name }) => label === `\`${name}\``)
    if (api !== undefined) return `[${label}](/api/${api.url})`
    return SOURCES ? `[${label}](${SOURCES}/${target}${anchor})` : label
  })
  return linked.replace(
    /<!-- tabs -->\n([\s\S]*?)<!-- end of tabs -->/g,
    (_, tabs) => `:::tabs key:library\n${tabs.replace(/^#### /gm, '== ')}:::`,
  )
}

function linkValues(markdown, addresses) {
  return markdown.replace(/^\| `(holdfast\S*)` \|(.*)\| (.*) \|$/gm, (_, entry, purpose, values) => {
    const links = values.replace(/`(\w+)`/g, (code, value) => {
      const api = addresses.find((one) => one.entry === entry && one.name === value)
      if (api === undefined) throw new Error(`the API reference has no ${value} in ${entry}`)
      return `[${code}](/api/${api.url})`
    })
    return `| [\`${entry}\`](/api/${entry}/index.md) |${purpose}| ${links} |`
  })
}

/** Reads the sidebar from docs/README.md: each heading is a group, and each link below it a page. */
export function sidebar() {
  const [, ...sections] = readFileSync(join(root, 'docs/README.md'), 'utf8').split(/^## /m)
  const listed = new Set(['site/home.md', 'docs/README.md'])
  const groups = sections.map((section, index) => ({
    text: section.slice(0, section.indexOf('\n')),
    collapsed: index > 0,
    items: [...section.matchAll(/\[([^\]]+)\]\(([^)]+)\)/g)].map(([, text, path]) => {
      const source = posix.join('docs', path)
      listed.add(source)
      return { text, link: `/${PAGES.get(source)}` }
    }),
  }))
  const missing = [...PAGES.keys()].filter(
    (page) => /^(?!docs\/design\/(?!README)|devtools\/docs\/design\/).*\.md$/.test(page) && !listed.has(page),
  )
  if (missing.length > 0) throw new Error(`docs/README.md does not list ${missing.join(', ')}`)
  return groups
}
