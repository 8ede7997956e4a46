/** Collects the pages in site/.cache, and then builds or serves them. Start it with `npm run docs`. */
import { readFileSync, rmSync, watchFile } from 'node:fs'
import { join } from 'node:path'
import { build, createServer } from 'vitepress'
import { filesUnder, root } from '../scripts/tool.mjs'
import { writeApi } from './api.mjs'
import { commandsPage } from './commands.mjs'
import { PAGES, sidebar, write, writePage } from './pages.mjs'

const site = join(root, 'site')
const folder = join(site, '.cache/pages')
rmSync(folder, { recursive: true, force: true })

const { groups, addresses, gaps } = await writeApi(join(folder, 'api'))
for (const gap of gaps) console.error(gap)
for (const source of PAGES.keys()) writePage(folder, source, addresses)
write(join(folder, 'api/commands.md'), commandsPage())
rmSync(join(folder, 'api/index.md'))

const overview = [
  { text: 'What to import', link: '/reference/entry-points' },
  { text: 'All commands', link: '/api/commands' },
]
const api = [{ items: overview }, ...groups]
write(join(site, '.cache/sidebar.json'), JSON.stringify({ '/api/': api, '/': sidebar() }))

if (process.argv[2] === 'build') {
  await build(site)
  const problems = [...gaps, ...brokenAnchors()]
  for (const problem of problems) console.error(problem)
  process.exit(problems.length > 0 ? 1 : 0)
}
for (const source of PAGES.keys())
  watchFile(join(root, source), { interval: 500 }, () => writePage(folder, source, addresses))
const server = await createServer(site, { host: '127.0.0.1' })
await server.listen()
server.printUrls()

/** VitePress fails on a link to a missing page, but does not check the part after `#`. */
function brokenAnchors() {
  const base = process.env.SITE_BASE ?? '/'
  const pages = new Map(
    filesUnder('site/dist', '.html').map((file) => [
      file.replace('site/dist/', base),
      readFileSync(join(root, file), 'utf8'),
    ]),
  )
  return [...pages].flatMap(([page, html]) =>
    [...html.matchAll(/<a href="([^":]*#[^"]+)"/g)].flatMap(([, href]) => {
      const { pathname, hash } = new URL(href, `http://site${page}`)
      const target = pages.get(pathname.replace(/\/$/, '/index.html'))
      return target?.includes(` id="${decodeURIComponent(hash.slice(1))}"`)
        ? []
        : `${page} links to the missing ${href}`
    }),
  )
}
