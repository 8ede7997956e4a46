/** Bundles the browser app of the studio into dist/studio. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'esbuild'
import { root } from './tool.mjs'

const license = readFileSync(join(root, 'node_modules/preact/LICENSE'), 'utf8').replaceAll('\r', '')

await build({
  absWorkingDir: root,
  entryPoints: [
    { in: 'src/studio/app/main.tsx', out: 'app' },
    { in: 'src/studio/app/styles/index.css', out: 'app' },
  ],
  outdir: 'dist/studio',
  bundle: true,
  minify: true,
  format: 'esm',
  target: 'es2022',
  footer: { js: `/* Includes Preact.\n${license}*/` },
})
