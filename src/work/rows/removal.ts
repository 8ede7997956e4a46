/** Deletes finished items, and finds the ancestors that may still need them. */
import { unindexed } from '../../store/sql/planner.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store, Transaction } from '../../store/store.ts'
import { runSteps } from '../../store/transaction/steps.ts'
import { DELETED_MARK, type DeletedMark, moveMarks } from './ordered.ts'
import type { NewItem } from './rows.ts'

/**
 * Returns an SQL condition that is true if the item with this alias has an ancestor that meets `condition`.
 * A child can outlive its parent, so a later saga that only has the parent's id does not count.
 */
export function hasAncestor({ table }: Store, item: Sql, condition: Sql): Sql {
  // `above` lists the item's ancestors, with the columns that `condition` can use.
  const matchingAncestors = sql`
    with recursive above as (
      select
        parent_id, parent_incarnation, ended_at_ms, retention_ms, failure_retention_ms, cause, kind, phase
      from ${table('work')}
      where id = ${item}.parent_id
        and incarnation = ${item}.parent_incarnation
      union
      select
        p.parent_id, p.parent_incarnation, p.ended_at_ms, p.retention_ms, p.failure_retention_ms, p.cause,
        p.kind, p.phase
      from above
      join ${table('work')} as p on p.id = above.parent_id and p.incarnation = above.parent_incarnation
    )
    select 1
    from above
    where ${condition}`
  return sql`(${item}.parent_id is not null and exists (${matchingAncestors}))`
}

/** Deletes ended items together with their descendants. */
export async function removeWithChildren(tx: Transaction, items: readonly EndedItem[]): Promise<void> {
  if (items.length === 0) return
  const { table, dialect } = tx.store
  const ids = items.map(({ id }) => id)
  const children = await tx.query<EndedItem>(sql`
    select child.id, child.incarnation
    from ${table('work')} as s
    join ${table('work_call')} as c on c.incarnation = s.incarnation and c.kind = 'child'
    join ${table('work')} as child
      on child.id = s.id || '/' || c.step
      and child.parent_incarnation = s.incarnation
    where ${dialect.isOneOf(sql`s.id`, 'text', ids)}
      and child.ended_at_ms is not null`)
  await removeWithChildren(tx, children)
  await removeWork(tx, items)
}

/**
 * Frees the ids of new children, if finished children of an earlier saga with their parent's id still have them.
 * The rows are locked, because `removeWork` deletes by id.
 */
export async function removeOrphans(tx: Transaction, children: readonly NewItem[]): Promise<void> {
  const { table, dialect } = tx.store
  const parentIds = new Map(children.map(({ id, parentId }) => [id, parentId]))
  const orphans = await tx.query<EndedItem & { parent_id: string }>(sql`
    select id, incarnation, parent_id
    from ${table('work')} as s
    where ${dialect.isOneOf(sql`id`, 'text', [...parentIds.keys()])}
      and ${unindexed(sql`ended_at_ms is not null`)}
      and parent_incarnation <> (select p.incarnation from ${table('work')} as p where p.id = s.parent_id)
    ${dialect.forUpdate()}`)
  // Ids can contain slashes, so the child of an unrelated saga can have the same id.
  await removeWork(
    tx,
    orphans.filter(({ id, parent_id }) => parentIds.get(id) === parent_id),
  )
}

export interface EndedItem {
  readonly id: string
  readonly incarnation: unknown
}

export async function removeWork(tx: Transaction, items: readonly EndedItem[]): Promise<void> {
  if (items.length === 0) return
  const { isOneOf } = tx.store.dialect
  const { table } = tx.store
  const ids = items.map(({ id }) => id)
  const incarnations = items.map(({ incarnation }) => Number(incarnation))
  await tx.execute(
    sql`delete from ${table('work_call')} where ${isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`,
  )
  await tx.execute(sql`
    delete from ${table('work_signal')}
    where ${isOneOf(sql.ident('incarnation'), 'bigint', incarnations)}`)
  const deleted = await tx.query<DeletedMark>(
    sql`delete from ${table('work')} where ${isOneOf(sql.ident('id'), 'text', ids)} returning ${DELETED_MARK}`,
  )
  await runSteps(moveMarks(tx, deleted))
}
