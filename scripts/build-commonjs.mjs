/**
 * Writes a CommonJS copy next to each module of the production package, for Jest's default mode, which cannot
 * load ES modules. Node and bundlers never use these copies: the conditions `module-sync` and `module` in
 * `exports` select the ES module for `require` too, so a process has only one Holdfast.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { build } from 'esbuild'
import { root } from './tool.mjs'

const DIST = 'dist'

const { exports } = JSON.parse(readFileSync(join(root, DIST, '../package.json'), 'utf8'))

// Lists the entry points that `require` can load, and their chunks. The command line needs no copy.
const { metafile } = await build({
  absWorkingDir: root,
  entryPoints: Object.values(exports).flatMap((entry) =>
    entry.require ? join(root, DIST, '..', entry.default) : [],
  ),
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
  target: 'node20',
  define: { 'import.meta.url': 'importMetaUrl' },
  banner: { js: `'use strict'; const importMetaUrl = require('node:url').pathToFileURL(__filename).href;` },
})

// Both formats share their declarations, so that the types of one fit the functions of the other.
for (const { types, default: built } of Object.values(exports)) {
  if (types?.require !== undefined)
    writeFileSync(join(root, DIST, '..', types.require), `export * from './${basename(built)}'\n`)
}
