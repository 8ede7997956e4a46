/**
 * Writes a CommonJS copy next to each module of the production package, for Jest's default mode, which cannot
 * load ES modules. Node and bundlers never use these copies: the conditions `module-sync` and `module` in
 * `exports` select the ES module for `require` too, so a process has only one Holdfast.
 */
import { writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { build } from 'esbuild'
import { ENTRIES } from './build-entries.mjs'
import { root } from './tool.mjs'

const DIST = 'dist'

const entries = ENTRIES.filter(({ hasCommonJs }) => hasCommonJs)

// Lists the entry points that `require` can load, and their chunks. The command line needs no copy.
const { metafile } = await build({
  absWorkingDir: root,
  entryPoints: entries.map(({ built }) => join(root, DIST, `${built}.js`)),
  outdir: 'unwritten',
  write: false,
  metafile: true,
  bundle: true,
  splitting: true,
  packages: 'external',
  format: 'esm',
  platform: 'node',
})

const keepImports = {
  name: 'keep imports',
  setup(builder) {
    builder.onResolve({ filter: /./ }, ({ kind, path }) =>
      kind === 'entry-point' ? undefined : { path: path.replace(/^(\..*)\.js$/, '$1.cjs'), external: true },
    )
  },
}

await build({
  absWorkingDir: root,
  entryPoints: Object.keys(metafile.inputs),
  outbase: DIST,
  outdir: DIST,
  outExtension: { '.js': '.cjs' },
  bundle: true, // only so that the plugin sees the imports
  plugins: [keepImports],
  format: 'cjs',
  platform: 'node',
  target: 'node26',
  define: { 'import.meta.url': 'importMetaUrl' },
  banner: { js: `'use strict'; const importMetaUrl = require('node:url').pathToFileURL(__filename).href;` },
})

// Both formats share their declarations, so that the types of one fit the functions of the other.
for (const { built } of entries)
  writeFileSync(join(root, DIST, `${built}.d.cts`), `export * from './${basename(built)}.js'\n`)
