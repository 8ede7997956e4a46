/** Bundles the browser app of the studio. build-bundle.mjs embeds the result in the package. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'esbuild'
import { root } from './tool.mjs'

const licenseOf = (name) =>
  readFileSync(join(root, 'node_modules', name, 'LICENSE'), 'utf8').replaceAll('\r', '')

const { outputFiles } = await build({
  absWorkingDir: root,
  entryPoints: [
    { in: 'src/studio/app/main.tsx', out: 'app' },
    { in: 'src/studio/app/styles/index.css', out: 'app' },
  ],
  outdir: 'unwritten',
  write: false,
  bundle: true,
  minify: true,
  format: 'esm',
  target: 'es2022',
  footer: { js: `/* Includes Preact.\n${licenseOf('preact')}\nIncludes uPlot.\n${licenseOf('uplot')}*/` },
})
const texts = ['.js', '.css'].map((end) => outputFiles.find(({ path }) => path.endsWith(end)).text)
mkdirSync(join(root, 'out'), { recursive: true })
writeFileSync(join(root, 'out/studio.json'), JSON.stringify(texts))
