/** Bundles the browser app of the studio into the build of the package. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'esbuild'
import { root } from './tool.mjs'

const license = readFileSync(join(root, 'node_modules/preact/LICENSE'), 'utf8').replaceAll('\r', '')

await build({
  absWorkingDir: root,
  entryPoints: [
    { in: 'packages/holdfast/src/admin/studio/app/main.tsx', out: 'app' },
    { in: 'packages/holdfast/src/admin/studio/app/styles/index.css', out: 'app' },
  ],
  outdir: 'packages/holdfast/dist/admin/studio',
  bundle: true,
  minify: true,
  format: 'esm',
  target: 'es2022',
  footer: { js: `/* Includes Preact.\n${license}*/` },
})
