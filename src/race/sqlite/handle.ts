import { pathToFileURL } from 'node:url'
import { HoldfastError } from '../../core/errors.ts'

import { poolOfStore } from '../../store/pool-of.ts'
import type { SqliteDatabaseLike } from '../../store/sqlite/sqlite-client.ts'
import type { Store } from '../../store/store.ts'
import type { Race } from '../race.ts'
import { driverOf, loadSqliteClass } from './detect-driver.ts'

export interface SqliteHandle {
  readonly handle: SqliteDatabaseLike
  /** Closes the handle if `open` created it. A handle that the user passed as `store` stays open. */
  close(): void
}

/** Returns an object that opens the race's SQLite database, or undefined if the store is not SQLite. */
export function sqliteOf(race: Race): { open(): SqliteHandle } | undefined {
  const { store } = race.definition
  if (typeof store === 'string') {
    const path = store.replace(/^sqlite:/, '')
    return opening(() => {
      const module = moduleOf(race)
      return new (loadSqliteClass(driverOf(race.name, module), module))(path)
    })
  }
  const given = (poolOfStore.get(store as Store) ?? store) as
    | (Partial<SqliteDatabaseLike> & { open?: unknown })
    | undefined
  if (typeof given?.prepare === 'function' && typeof given.exec === 'function') {
    return { open: () => ({ handle: given as SqliteDatabaseLike, close: () => {} }) }
  }
  const open = given?.open
  return typeof open === 'function' ? opening(() => open() as SqliteDatabaseLike) : undefined
}

function opening(open: () => SqliteDatabaseLike): { open(): SqliteHandle } {
  return {
    open() {
      const handle = open()
      return { handle, close: () => void handle.close() }
    },
  }
}

/** Returns the path of the database file, or undefined for an in-memory or remote database. */
export function fileOf(handle: SqliteDatabaseLike): string | undefined {
  const [main] = handle.prepare('pragma database_list').all() as { file?: string | null }[]
  return main?.file || undefined
}

/**
 * Returns the URL of the file that exports the race.
 * @throws CONFIG_INVALID if the race has no `module`
 */
export function moduleOf({ name, definition: { module } }: Race, why = EACH_TASK): string {
  if (module === undefined) {
    throw new HoldfastError('CONFIG_INVALID', {
      subject: `race "${name}"`,
      problems: [`module must be import.meta.url of the file that exports the race: ${why}`],
    })
  }
  const text = String(module)
  return text.startsWith('file:') ? text : pathToFileURL(text).href
}

const EACH_TASK = 'on SQLite, each task runs in a thread that loads this file'
