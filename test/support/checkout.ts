/** Places in this checkout, for tests that run the built packages as a user would. */
import { mkdirSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root = fileURLToPath(new URL('../..', import.meta.url))

/** Gives the project in `folder` both packages of Holdfast and the named dependencies, as symbolic links. */
export function linkPackages(folder: string, ...dependencies: readonly string[]): void {
  for (const name of ['holdfast', 'holdfast-devtools', ...dependencies]) {
    const path = join(folder, 'node_modules', name)
    mkdirSync(dirname(path), { recursive: true })
    // better-sqlite3 may need a compiler, so the checkout only has libsql, which has the same interface.
    symlinkSync(join(root, 'node_modules', name === 'better-sqlite3' ? 'libsql' : name), path, 'junction')
  }
}
