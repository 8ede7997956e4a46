/**
 * The entry points of the production package. `paths` in tsconfig.json lists them with their sources, and `exports` in
 * package.json says where each is built, mostly by the pattern `./*`.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './tool.mjs'

const readJson = (path) => JSON.parse(readFileSync(join(root, path), 'utf8'))
const { exports } = readJson('package.json')

/** `source` starts at `src` and `built` at `dist`, and neither has an extension. */
export const ENTRIES = Object.entries(readJson('tsconfig.json').compilerOptions.paths)
  .filter(([name]) => name.split('/')[0] === 'holdfast')
  .map(([name, [source]]) => {
    const subpath = name.replace('holdfast', '.')
    const conditions = exports[subpath] ?? exports['./*']
    const built = conditions.default.replace('*', subpath.slice('./'.length))
    return {
      name,
      source: source.slice('./src/'.length, -'.ts'.length),
      built: built.slice('./dist/'.length, -'.js'.length),
      hasCommonJs: conditions.require !== undefined,
    }
  })
