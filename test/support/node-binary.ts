import { join } from 'node:path'
import { cachedPackage } from './packages/cached-package.ts'

/** The timeout for hooks that call `nodeBinary`, which may download Node. */
export const INSTALL_MS = 300_000

/** Returns the path of a Node binary with this major version. Installs and caches it from npm if needed. */
export function nodeBinary(major: string): string {
  if (process.versions.node.split('.')[0] === major) return process.execPath
  return join(cachedPackage('node', major), 'bin', process.platform === 'win32' ? 'node.exe' : 'node')
}
