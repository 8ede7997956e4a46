/** Writes the rows of a saga's new children. */

import { errorJson } from '../../core/error-record.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { removeFormerChild } from '../replay/restart/restart.ts'
import { columns } from '../rows/columns.ts'
import { NOT_PARKED } from '../rows/conditions.ts'
import { removeOrphans } from '../rows/removal.ts'
import { NEVER_STARTED, type NewItem, type WorkEnd } from '../rows/rows.ts'
import { endOfChild, insertSignal } from '../rows/signals.ts'
import { inChunks, insertWork } from '../rows/start-statements.ts'

/** A child whose definition has rejected its input has a `rejection`, which is the error as JSON. */
type NewChild = NewItem & { readonly rejection?: string }

/** Inserts the children that one commit of the journal starts. */
export async function insertChildren(tx: Transaction, children: readonly NewChild[]): Promise<void> {
  // The children of one statement get the same start time. SQLite runs them in the order of their inserts, but
  // PostgreSQL needs `place` for that, and so does the retry of ordered jobs.
  const needsPlaces =
    tx.store.dialect.name === 'postgres' || children.some(({ order }) => order !== undefined)
  for (const chunk of inChunks(
    needsPlaces ? children.map((child, place) => ({ ...child, place })) : children,
  )) {
    const epochs = await Promise.all(chunk.map((child) => removeFormerChild(tx, child)))
    const blocked = await tryInsert(
      tx,
      chunk.map((child, index) => ({ ...child, epoch: epochs[index] as bigint })),
    )
    if (blocked.length === 0) continue
    // Insert again even if no orphan is found, because a cleanup may have just deleted it.
    await removeOrphans(tx, blocked)
    const taken = (await tryInsert(tx, blocked)).filter(({ rejection }) => rejection === undefined)
    await Promise.all(taken.map((child) => reportTakenId(tx, child)))
  }
  await failRejected(tx, children)
}

/** Ends the children that have a `rejection`, in the transaction that has inserted them. */
async function failRejected(tx: Transaction, children: readonly NewChild[]): Promise<void> {
  const { table, dialect } = tx.store
  const rejected = children.flatMap(({ id, incarnation, rejection }) =>
    rejection === undefined ? [] : [[id, incarnation, rejection]],
  )
  if (rejected.length === 0) return
  await tx.execute(sql`
    update ${table('work')} as s
    set phase = 'failed', reason = g.reason, ended_at_ms = ${dialect.nowMs}, ${NOT_PARKED}
    from ${dialect.rowsAs('g', columns('id incarnation reason'), rejected)}
    where s.id = g.id
      and s.incarnation = g.incarnation`)
}

/** Inserts the children whose ids are free, and returns the others. */
async function tryInsert(tx: Transaction, children: readonly NewChild[]): Promise<NewChild[]> {
  const started = await insertWork(tx, children)
  return children.filter(({ incarnation }) => !started.has(incarnation))
}

/** Tells the parent that its child has failed, because another item has the child's id. */
async function reportTakenId(tx: Transaction, child: NewItem): Promise<void> {
  const error = new HoldfastError('WORK_ID_TAKEN', {
    id: child.id,
    type: 'saga',
    reason: 'another saga already uses the id of this child saga',
  })
  const end: WorkEnd = { state: 'failed', output: NEVER_STARTED, reason: errorJson(error) }
  const name = endOfChild(child.incarnation)
  await insertSignal(tx, {
    workId: child.parentId as string,
    name,
    id: end.state,
    payload: JSON.stringify(end),
  })
}
