import { accessesOf, isWrite } from '../../sql/accesses.ts'
import { analyze } from '../../sql/analyze.ts'
import type { SqlCatalog } from '../../sql/catalog.ts'
import type { WireResult } from '../proxy/results.ts'
import type { Session } from '../proxy/session.ts'

type Entry = { readonly table: string } | { readonly savepoint: string | undefined }

/** Follows the writes of one call until they are committed or rolled back. */
export class WriteLog {
  /** The tables with a write that the server has accepted. */
  readonly written = new Set<string>()
  readonly committed = new Set<string>()
  readonly #open = new Map<Session, Entry[]>()

  /**
   * The tables with a write that was not rolled back. That includes writes that a test's open transaction still holds.
   */
  get kept(): string[] {
    return [...new Set([...this.committed, ...tablesIn([...this.#open.values()].flat())])]
  }

  /** Call this for each statement, once the server has answered it. */
  note(session: Session, sql: string, { error, command }: WireResult, catalog: SqlCatalog): void {
    const open = this.#open.get(session) ?? []
    this.#open.set(session, open)
    // The server answers the COMMIT of a failed transaction with ROLLBACK.
    const commits = error === undefined && command !== 'ROLLBACK'
    const end = (): void => {
      for (const table of tablesIn(open.splice(0))) if (commits) this.committed.add(table)
    }
    for (const { kind, savepoint, text } of error === undefined ? analyze(sql) : []) {
      if (kind === 'commit' || kind === 'rollback') end()
      if (kind === 'savepoint') open.push({ savepoint })
      if (kind === 'rollback to')
        open.length = open.findLastIndex((one) => 'savepoint' in one && one.savepoint === savepoint) + 1
      for (const { table } of accessesOf({ text, values: [] }, catalog).filter(isWrite)) {
        open.push({ table })
        this.written.add(table)
      }
    }
    if (session.getTransactionStatus() === 'I') end()
  }
}

function tablesIn(entries: readonly Entry[]): string[] {
  return entries.flatMap((one) => ('table' in one ? one.table : []))
}
