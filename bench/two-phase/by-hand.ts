import type pg from 'pg'

/**
 * The baseline: prepares the branches concurrently, stores the decision, and commits them concurrently. If a
 * participant has the log, its branch is not prepared, but commits with the decision. Decisions are deleted in
 * batches of 100.
 */
export function byHand(
  participants: readonly pg.Pool[],
  log: pg.Pool,
  newId: () => string,
  write: (tx: pg.ClientBase, id: string) => Promise<unknown>,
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
        if (client !== decider) await client.query(`prepare transaction 'hand:${id}:${i}'`)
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
    if (done.length >= 100) await log.query('delete from decision where id = any($1)', [done.splice(0)])
  }
}
