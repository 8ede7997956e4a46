/**
 * Installs Holdfast from Git with each package manager, by the lines of the installation page, and compares the result
 * with the tarball. The README's test does the same with the npm on the PATH.
 * @module-tag slow
 */
import { spawnSync } from 'node:child_process'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { root } from '#support/checkout'
import { tempFolder } from '#support/files'
import { cachedPackage, INSTALL_MS } from '#support/packages/cached-package'
import { commitWorkTree, expectLibraryOf, usersEnvironment } from '#support/packages/git-install'
import { pack } from '../../../scripts/apps/install.ts'
import { readBlocks } from '../docs/blocks.ts'

// This file downloads packages. See `offline` in vitest.config.ts.
process.env.NODE_EXTRA_CA_CERTS = process.env.HOLDFAST_TEST_CA_CERTS ?? ''

const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
const blocks = readBlocks(readFileSync(join(root, 'docs/get-started/install.md'), 'utf8'))
const repository = tempFolder('repository')
afterAll(repository.remove)
let tarball = ''

beforeAll(async () => {
  commitWorkTree(repository.path)
  tarball = await pack(repository.path)
}, INSTALL_MS)

it.each([
  ['npm', '10', 'npm ci --omit=dev'],
  ['npm', '11', 'npm ci --omit=dev'],
  // With its first store, pnpm would reuse the build.
  ['pnpm', '10', 'pnpm install --frozen-lockfile --prod --store-dir second-store'],
])(
  "%s %s installs the tarball's library, and again from the lock file in production",
  (manager, major, reinstall) => {
    using project = tempFolder('project')
    const env = {
      ...usersEnvironment(),
      HOLDFAST: repository.path,
      PATH: [join(cachedPackage(manager, major), '../.bin'), process.env.PATH].join(delimiter),
      XDG_DATA_HOME: project.file('data'), // pnpm's store
    }
    function run(commands: string): string {
      const options = { cwd: project.path, env, encoding: 'utf8' } as const
      const { status, stdout, stderr } = spawnSync('bash', ['-ec', commands], options)
      expect(status, `${commands}\n${stdout}\n${stderr}`).toBe(0)
      return stdout.trim()
    }
    writeFileSync(project.file('package.json'), '{}')
    expect(run(`${manager} --version`).split('.')[0]).toBe(major)

    run(blocks.find(({ info }) => info === `sh ${manager}`)?.text ?? 'false')
    expectLibraryOf(tarball, project.path)

    rmSync(project.file('node_modules'), { recursive: true })
    run(`NODE_ENV=production ${reinstall}`)
    expectLibraryOf(tarball, project.path)
    expect(run('node_modules/.bin/holdfast --version')).toBe(version)
  },
  2 * INSTALL_MS,
)
