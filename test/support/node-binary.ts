import { join } from 'node:path'
import { cachedPackage } from './packages/cached-package.ts'
import { condaPrograms } from './packages/conda-programs.ts'

/** The timeout for hooks that call `nodeBinary`, which may download Node. */
export const INSTALL_MS = 300_000

/**
 * Returns the path of a Node binary with this major version. If needed, installs and caches it from conda-forge, or
 * from npm if micromamba is not on the PATH.
 */
export function nodeBinary(major: string): string {
  if (process.versions.node.split('.')[0] === major) return process.execPath
  const bin = condaPrograms('nodejs', major) ?? join(cachedPackage('node', major), 'bin')
  return join(bin, process.platform === 'win32' ? 'node.exe' : 'node')
}
