/** Looks at the files that this process has open. It never opens one, because closing it would release SQLite's locks. */

import type { Stats } from 'node:fs'
import { HoldfastError } from '../../core/errors/errors.ts'

/** Undefined on a host without a file system. */
export const fileSystem = (): typeof import('node:fs') | undefined =>
  globalThis.process?.getBuiltinModule?.('node:fs')

/** Returns the state of each descriptor of a file. Finds none on a platform without `/dev/fd`, such as Windows. */
export function descriptorsOf({ ino, dev }: Stats): Stats[] {
  const fs = fileSystem()
  if (!fs?.existsSync('/dev/fd')) return []
  return fs.readdirSync('/dev/fd').flatMap((descriptor) => {
    try {
      const found = fs.fstatSync(Number(descriptor))
      return found.ino === ino && found.dev === dev ? found : []
    } catch {
      return [] // the descriptor of the listing itself
    }
  })
}

/** A search of the descriptors takes about 0.25 ms, and longer in a busy server, so it gets this share of the time. */
const SEARCH_SHARE = 0.01

/**
 * Notices a second SQLite library in this process that has opened the same file. File locks belong to the process, so
 * the two would not see each other's locks, and would overwrite each other's commits.
 *
 * Each library opens the shared-memory file once, however many connections and threads it has, so a second descriptor
 * gives it away. Unless another process uses the database too, the newcomer believes that it is alone and truncates that
 * file. Its change time therefore triggers a search at once.
 */
export class SecondLibrary {
  readonly #path: string
  #changedAtMs: number | undefined
  #searchAtMs = 0
  #wasFound = false

  constructor(file: string) {
    this.#path = `${file}-shm`
  }

  /** Stays true once it was, because the other library releases our locks too when it closes the file. */
  isFound(): boolean {
    const shared = this.#wasFound ? undefined : fileSystem()?.statSync(this.#path, { throwIfNoEntry: false })
    const startMs = performance.now()
    if (shared === undefined || (shared.ctimeMs === this.#changedAtMs && startMs < this.#searchAtMs))
      return this.#wasFound
    this.#changedAtMs = shared.ctimeMs
    this.#wasFound = descriptorsOf(shared).length > 1
    this.#searchAtMs = startMs + Math.min(1_000, (performance.now() - startMs) / SEARCH_SHARE)
    return this.#wasFound
  }
}

export function secondLibraryError(): HoldfastError {
  return new HoldfastError('STORE_UNAVAILABLE', {
    reason:
      'a second SQLite library of this process has opened the file, and could overwrite this commit; ' +
      'use only one (pass your connection to holdfast/sqlite), and restart this process',
  })
}
