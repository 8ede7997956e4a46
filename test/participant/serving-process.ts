/** An HTTP participant in a separate process, so that a test can suspend it during a step. */

import { createServer } from 'node:http'
import { openStoreAt } from '#support/store-at'
import { toNodeHandler } from '../../src/api/http/to-node-handler.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { stepRoute } from '../../src/participant/http/answer-step.ts'
import { createParticipant } from '../../src/participant/participant.ts'
import { sql } from '../../src/store/sql/sql.ts'

const { at, stopAt } = JSON.parse(process.argv[2] as string) as { at: string; stopAt?: string }
const { store } = openStoreAt(at, stopAt === undefined ? {} : { idle_in_transaction_session_timeout: 700 })
if (stopAt !== undefined) failpoints.arm(stopAt, 'stop', { times: 1 })
const step = toNodeHandler(
  stepRoute(createParticipant(store, 'default'), {
    do: async (tx, input) => {
      const { note } = input as { note: string }
      await tx.execute(sql`insert into applied (message_id, note) values ('order-1', ${note})`)
      return { note }
    },
  }),
)
const server = createServer((request, response) => void step(request, response))
server.listen(0, '127.0.0.1', () => {
  const { port } = server.address() as { port: number }
  process.stdout.write(`${JSON.stringify({ url: `http://127.0.0.1:${port}/` })}\n`)
})
