/** Bundles the built package, and runs it without node_modules. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import { describe, expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'

const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const { paths } = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8')).compilerOptions
const entries = Object.keys(paths).filter((entry) => entry.split('/')[0] === 'holdfast')

/** Cloudflare's rules for modules that load. The peers load first, because they are not under test. */
const STRICT_HOST = `
const crypto = require('node:crypto')
const forbid = (owner, ...names) => {
  for (const name of names) owner[name] = function () { throw new Error(name + ' was called while modules load') }
}
Promise.all(JSON.parse(process.argv[3]).map((peer) => import(peer))).then(async () => {
  forbid(crypto, 'randomUUID', 'randomBytes', 'randomInt', 'randomFillSync')
  forbid(globalThis.crypto, 'randomUUID', 'getRandomValues')
  forbid(Math, 'random')
  forbid(globalThis, 'setTimeout', 'setInterval', 'setImmediate', 'AbortController')
  forbid(require('node:timers'), 'setTimeout', 'setInterval', 'setImmediate')
  require('node:module').syncBuiltinESMExports()
  await import(process.argv[2])
})`

describe.each(['esm', 'cjs'] as const)('a bundle in the format %s', (format) => {
  async function run(contents: string): Promise<string> {
    const folder = tempFolder('bundle')
    const outfile = folder.file(format === 'esm' ? 'app.mjs' : 'app.cjs')
    const peers = new Set<string>()
    await build({
      stdin: { contents, resolveDir: root },
      bundle: true,
      platform: 'node',
      format,
      outfile,
      tsconfigRaw: {}, // the repository's paths lead to the sources
      logLevel: 'error',
      plugins: [
        {
          name: 'peers',
          setup: (bundler) =>
            bundler.onResolve({ filter: /^[@a-z]/ }, ({ path: name }) => {
              if (!(name in manifest.peerDependencies) && name !== 'commander') return undefined
              const path = createRequire(import.meta.url).resolve(name)
              peers.add(path)
              return { path, external: true }
            }),
        },
      ],
    })
    writeFileSync(folder.file('host.cjs'), STRICT_HOST)
    const args = ['host.cjs', outfile, JSON.stringify([...peers])]
    return (await promisify(execFile)(process.execPath, args, { cwd: folder.path, env: {} })).stdout.trim()
  }

  it('loads every entry point without random values or timers', async () => {
    const imports = entries.map((entry, i) => `import * as e${i} from '${entry}'`).join('\n')
    expect(await run(`${imports}\nconsole.log([${entries.map((_, i) => `e${i}`)}].length)`)).toBe(
      `${entries.length}`,
    )
  })

  it('names holdfast/pg if it cannot load the driver for an address', async () => {
    const code = `import { holdfast } from 'holdfast'
      try { holdfast('postgres://localhost/shop') } catch (error) { console.log(error.message) }`
    expect(await run(code)).toContain('holdfast/pg')
  })
})
