import type { ActionPlan, ActionRequest, Admin, ItemResult } from '../../src/admin/model.ts'
import { putDeadLetters } from '../../src/messaging/dead-letters/insert-dead-letter.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { Store } from '../../src/store/store.ts'

export const ANN = { actor: 'ann' }
export const exactly = (value: number) => ({ value, isCapped: false })

export async function finish(operations: Admin, plan: ActionPlan): Promise<ItemResult[]> {
  const { results, isDone } = await operations.act(plan, ANN)
  return isDone ? [...results] : [...results, ...(await finish(operations, plan))]
}

/** Plans and runs an action, and returns the outcome for each item. */
export async function run(operations: Admin, request: ActionRequest): Promise<string[]> {
  return (await finish(operations, await operations.plan(request, ANN))).map(({ outcome }) => outcome)
}

export async function addDeadLetter(
  store: Store,
  key: string,
  { error = new Error(`${key} is unknown`) as unknown, payload = '{}', topic = 'paid' } = {},
): Promise<string> {
  const message = { id: `m-${key}`, topic, key, payload, headers: { card: 'secret' }, publishedAtMs: 1 }
  const [id] = await store.transaction((tx) =>
    putDeadLetters(tx, [{ source: 'outbox/default', message, attempts: 1, error, partition: 0 }]),
  )
  return id as string
}

/** Inserts one row for each `i` from 1 to `count`. */
export function fill(store: Store, count: number, into: string, values: string): Promise<number> {
  return store.execute(
    sql.raw(
      `insert into holdfast_${into} with recursive n (i) as (select 1 union all select i + 1 from n where i < ${count}) select ${values} from n`,
    ),
  )
}

/** Inserts `count` dead letters. Groups of seven have the same failure time, to test pagination. */
export function fillDeadLetters(store: Store, count: number): Promise<number> {
  return fill(
    store,
    count,
    'dead_letter (id, source, attempts, failed_at_ms, message_id, topic, payload, reason, cause)',
    `'d' || i, 'inbox/g' || (i % 2), 1, 1000 + i / 7, 'm', 'paid', '"<' || i || '>"', case when i = 1 then 'rare' else 'common' end, ` +
      `case when i = 1 then 'rare' else 'common' end`,
  )
}

export const hideCard = (value: unknown) =>
  typeof value === 'string' ? value.replaceAll('secret', 'hidden') : { ...(value as object), card: 'hidden' }
