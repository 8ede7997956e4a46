/** Fences the statements on a connection of better-sqlite3, libsql or `node:sqlite`, whichever library sends them. */
import { originalOf } from '../../../store/orm/members.ts'
import { controlOf } from '../../../store/sql/control.ts'
import { isOwnSqliteCall } from '../drivers.ts'
import { isNew, wrap } from '../wrap-once.ts'
import { ConnectionFence } from './connection-fence.ts'
import { needsFence } from './write-fence.ts'

interface Prepared {
  run(...values: unknown[]): unknown
}

/** Matches the BEGIN at the start of a script. */
const LEADING_BEGIN = /^\s*begin\b[\w\s]*;(?=\s*\S)/i

/** A statement that was prepared before this call is fenced only inside a transaction. */
export function fenceSqlite(db: object, roots: ReadonlySet<object>): void {
  if (!isNew('fence', db)) return
  const [prepare, exec] = [originalOf(db, 'prepare'), originalOf(db, 'exec')]
  const prepared = new Map<string, Prepared>()
  const fence = new ConnectionFence({
    dialect: 'sqlite',
    roots,
    isSync: true,
    isInTransaction: () => Boolean(Object(db).inTransaction ?? Object(db).isTransaction),
    run(statements) {
      for (const { text, values } of statements)
        prepared.getOrInsertComputed(text, () => prepare(db, [text]) as Prepared).run(...values)
    },
  })
  const send = (text: unknown, run: () => unknown, mayFailAtBegin = false) =>
    !isOwnSqliteCall() && fence.concerns(text) ? fence.send(text, { send: run, mayFailAtBegin }) : run()

  wrap(db, 'exec', (_call, self, [script, ...rest]) => {
    const run = (text: unknown) => send(text, () => exec(self, [text, ...rest]), true)
    // The check must come between the script's BEGIN and its writes.
    const begin = typeof script === 'string' ? LEADING_BEGIN.exec(script)?.[0] : undefined
    if (begin === undefined) return run(script)
    run(begin)
    return run((script as string).slice(begin.length))
  })
  wrap(db, 'prepare', (call, self, given) => {
    const [text] = given
    const statement = call(self, given) as object
    if (concernsFence(text)) fenceCalls(statement, () => text)
    return statement
  })
  if ('createTagStore' in db)
    wrap(db, 'createTagStore', (call, self, given) => {
      const tags = call(self, given) as object
      fenceCalls(tags, ([parts]) => (Array.isArray(parts) ? parts.join('?') : undefined))
      return tags
    })

  function fenceCalls(target: object, textOf: (given: readonly unknown[]) => unknown): void {
    for (const method of ['run', 'get', 'all'])
      wrap(target, method, (run, on, given) => send(textOf(given), () => run(on, given)))
    // The write would otherwise run only when its rows are read, which is after the commit.
    wrap(target, 'iterate', (run, on, given) => {
      const text = textOf(given)
      return fence.concerns(text) && concernsFence(text)
        ? fence.send(text, { send: () => [...(run(on, given) as Iterable<unknown>)].values() })
        : run(on, given)
    })
  }
}

function concernsFence(text: unknown): boolean {
  return !isOwnSqliteCall() && (needsFence(text, 'sqlite') || controlOf(text, 'sqlite') !== undefined)
}
