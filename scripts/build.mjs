/** Builds dist. The library comes first, because the examples import the built `holdfast/*` entry points. */
import { chmodSync, copyFileSync, existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { filesUnder, root, run } from './tool.mjs'

rmSync(join(root, 'dist'), { recursive: true, force: true })

const projects = ['tsconfig.build.json']
if (filesUnder('examples', '.ts').length > 0) projects.push('examples/tsconfig.json')
for (const project of projects) {
  const status = run('tsc', ['-p', project])
  if (status !== 0) process.exit(status)
}

await import('./build-studio.mjs')

// The npm package and the Python package ship the same Thrift IDL file.
copyFileSync(
  join(root, 'clients/python/src/holdfast_client/holdfast.thrift'),
  join(root, 'dist/holdfast.thrift'),
)

const main = join(root, 'dist/cli/main.js')
if (existsSync(main)) chmodSync(main, 0o755)
