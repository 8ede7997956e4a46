import { spawnSync } from 'node:child_process'
import { existsSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { CACHE, freshFolder } from './cached-package.ts'

/**
 * Returns the folder with the programs of a package from conda-forge, or undefined if micromamba is not on the PATH.
 * Installs and caches the package if needed.
 */
export function condaPrograms(name: string, version: string): string | undefined {
  // On Windows, conda uses other folders.
  if (process.platform === 'win32' || spawnSync('micromamba', ['--version']).status !== 0) return undefined
  const link = join(CACHE, `conda-${name}@${version}`)
  const bin = join(link, 'bin')
  if (existsSync(bin)) return bin
  const fresh = freshFolder()
  const prefix = join(fresh, name)
  const args = [
    'create',
    '-y',
    '-q',
    '-p',
    prefix,
    '--override-channels',
    '-c',
    'conda-forge',
    `${name}=${version}`,
  ]
  try {
    const { status } = spawnSync('micromamba', args, { stdio: ['ignore', 'ignore', 'inherit'] })
    if (status !== 0) throw new Error(`micromamba could not install ${name} ${version}`)
    // The programs contain their own path, so they cannot be moved. The link marks them as complete.
    symlinkSync(prefix, link)
  } catch (error) {
    rmSync(fresh, { recursive: true, force: true })
    if (!existsSync(bin)) throw error
  }
  return bin
}
