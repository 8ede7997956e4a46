/** Checks that all packages and the changelog match a tag: `node scripts/check-release.mjs v0.1.0`. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './tool.mjs'

const VERSION_IN = {
  'package.json': /"version": "(.+?)"/,
  'devtools/package.json': /"version": "(.+?)"/,
  'package-lock.json': /"version": "(.+?)"/,
  'src/core/version.ts': /VERSION = '(.+?)'/,
  'clients/python/pyproject.toml': /^version = "(.+?)"/m,
  'CHANGELOG.md': /^## (\S+)/m,
}

const tag = process.argv[2] ?? 'missing'
for (const [path, pattern] of Object.entries(VERSION_IN)) {
  const version = pattern.exec(readFileSync(join(root, path), 'utf8'))?.[1]
  if (`v${version}` === tag) continue
  console.error(`${path} has version ${version}, but the tag is ${tag}`)
  process.exitCode = 1
}
