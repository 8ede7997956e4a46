/**
 * Fails if two files of the packages define an export with the same name, so that each name has one meaning.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { filesUnder, PACKAGES, root } from './tool.mjs'

const DEFINITION =
  /^export (?:declare |abstract |async )*(?:function\*?|class|interface|type|const|let) (\w+)/gm

const firstPaths = new Map()
for (const path of PACKAGES.flatMap((folder) => filesUnder(`${folder}/src`, '.ts', '.tsx'))) {
  for (const [, name] of readFileSync(join(root, path), 'utf8').matchAll(DEFINITION)) {
    if (!firstPaths.has(name)) firstPaths.set(name, path)
    if (firstPaths.get(name) === path) continue
    console.error(`${path}: "${name}" is also exported by ${firstPaths.get(name)}; rename one of them`)
    process.exitCode = 1
  }
}
