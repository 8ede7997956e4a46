import { execFileSync } from 'node:child_process'
import { chmodSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export const CACHE = join(tmpdir(), 'holdfast-packages')

/** Returns the folder of a version of an npm package that the checkout does not have. Installs and caches it if needed. */
export function cachedPackage(name: string, version: string): string {
  const folder = join(CACHE, `${name.replaceAll('/', '-')}@${version}`)
  const installed = join(folder, 'node_modules', name)
  if (existsSync(installed)) return installed
  const fresh = freshFolder()
  writeFileSync(
    join(fresh, 'package.json'),
    JSON.stringify({ private: true, allowScripts: { [name]: true } }),
  )
  execFileSync('npm', ['install', '--no-audit', '--no-fund', `${name}@${version}`], {
    cwd: fresh,
    stdio: ['ignore', 'ignore', 'inherit'],
    shell: process.platform === 'win32',
  })
  try {
    renameSync(fresh, folder) // atomic, so the cache never contains a partial download
  } catch (error) {
    rmSync(fresh, { recursive: true, force: true })
    if (!existsSync(installed)) throw error
  }
  return installed
}

/** Creates an empty folder in the cache, for a download. */
export function freshFolder(): string {
  mkdirSync(CACHE, { recursive: true })
  const fresh = mkdtempSync(join(CACHE, 'new-'))
  chmodSync(fresh, 0o755) // under root, PostgreSQL runs as another user
  return fresh
}

/** The timeout for hooks that install packages. */
export const INSTALL_MS = 300_000
