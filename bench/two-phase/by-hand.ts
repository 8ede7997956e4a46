import type pg from 'pg'

/**
 * The baseline: prepares the branches concurrently, stores the decision, and commits them concurrently. If a
 * participant has the log, its branch is not prepared, but commits with the decision. Decisions are deleted in
 * batches of 100.
 *
 * With `hasReceipts`, it also gives Holdfast's guarantee to notice a branch that a failover has lost. Each prepared
 * branch then inserts a receipt, and a decision is only deleted once its receipts have been found.
 */
export function byHand(
  participants: readonly pg.Pool[],
  log: pg.Pool,
  newId: () => string,
  write: (tx: pg.ClientBase, id: string) => Promise<unknown>,
  { hasReceipts = false } = {},
): () => Promise<void> {
  const done: string[] = []
  return async () => {
    const id = newId()
    const clients = await Promise.all(participants.map((pool) => pool.connect()))
    const decider = clients[participants.indexOf(log)]
    await Promise.all(
      clients.map(async (client, i) => {
        await client.query('begin')
        await write(client, id)
        if (client === decider) return
        if (hasReceipts) await client.query({ ...INSERT_RECEIPT, values: [id] })
        await client.query(`prepare transaction 'hand:${id}:${i}'`)
      }),
    )
    await (decider ?? log).query({
      name: 'decide',
      text: "insert into decision (id, decision) values ($1, 'commit')",
      values: [id],
    })
    await decider?.query('commit')
    await Promise.all(
      clients.map((client, i) => client !== decider && client.query(`commit prepared 'hand:${id}:${i}'`)),
    )
    for (const client of clients) client.release()
    done.push(id)
    if (done.length < 100) return
    const ids = done.splice(0)
    const withReceipts = hasReceipts ? participants.filter((pool) => pool !== log) : []
    await Promise.all(withReceipts.map((pool) => verifyReceipts(pool, ids)))
    await log.query('delete from decision where id = any($1)', [ids])
    await Promise.all(withReceipts.map((pool) => pool.query('delete from receipt where id = any($1)', [ids])))
  }
}

const INSERT_RECEIPT = { name: 'receipt', text: 'insert into receipt (id) values ($1)' }

async function verifyReceipts(participant: pg.Pool, ids: readonly string[]): Promise<void> {
  const { rowCount } = await participant.query('select from receipt where id = any($1)', [ids])
  if (rowCount !== ids.length) throw new Error('a committed branch was lost')
}
