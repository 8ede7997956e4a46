import { readFileSync } from 'node:fs'
import { defineConfig } from 'vitepress'
import { tabsMarkdownPlugin } from 'vitepress-plugin-tabs'

/** The anchors of GitHub, so that one link works in both places. */
const slugify = (heading) =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\p{M}_ -]/gu, '')
    .replaceAll(' ', '-')

function extend(md) {
  md.use(tabsMarkdownPlugin)
  // Vue would evaluate `{{ … }}` in inline code.
  const { code_inline: render } = md.renderer.rules
  md.renderer.rules.code_inline = (...args) => render(...args).replace('<code', '<code v-pre')
}

export default defineConfig({
  title: 'Holdfast',
  description:
    'Keeps data consistent in distributed systems: transactions, an outbox, sagas and distributed locks.',
  base: process.env.SITE_BASE ?? '/',
  srcDir: '.cache/pages',
  outDir: 'dist',
  cacheDir: '.cache/vite',
  metaChunk: true,
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown: {
    anchor: { slugify },
    attrs: { disable: true },
    config: extend,
    // The comments and keywords of the default themes have less than the contrast of 4.5 that WCAG AA requires.
    theme: { light: 'github-light-high-contrast', dark: 'github-dark-default' },
  },
  vite: { build: { chunkSizeWarningLimit: 2_000 } },
  themeConfig: {
    nav: [
      { text: 'Guide', link: '/overview', activeMatch: '^/(?!api/|$)' },
      { text: 'API', link: '/reference/entry-points', activeMatch: '^/api/' },
      { text: 'Performance', link: '/get-started/performance' },
      { text: 'Alternatives', link: '/get-started/alternatives' },
    ],
    sidebar: JSON.parse(readFileSync(new URL('../.cache/sidebar.json', import.meta.url), 'utf8')),
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        // Code blocks are not indexed, which also saves highlighting them again.
        _render: (source, env, md) => md.render(source.replace(/^```[\s\S]*?^```/gm, ''), env),
        miniSearch: {
          searchOptions: {
            combineWith: 'AND',
            fuzzy: 0.1,
            // Guides come before the generated reference and the pages for contributors.
            boostDocument: (id) =>
              /\/(api|design|contributing)\/|architecture|changelog|contents/.test(id) ? 0.3 : 1,
          },
        },
      },
    },
    footer: { message: 'MIT licence' },
  },
})
