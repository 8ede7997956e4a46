import net from 'node:net'
import pg from 'pg'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { type FreshPool, freshPool } from '#support/postgres'
import { postgres } from '#support/store-engines'
import { until } from '#support/wait'
import { sql } from '../../../src/store/sql/sql.ts'

let database: FreshPool
beforeEach(async () => {
  database = await freshPool()
})
afterEach(() => database.drop())

const READY = Buffer.from('Z\0\0\0\x05')

/** A FATAL message, as a server sends it before it closes a connection. */
function fatalMessage(): Buffer {
  const body = Buffer.from('SFATAL\0VFATAL\0C57P01\0Mterminating connection\0\0')
  const head = Buffer.from('E\0\0\0\0')
  head.writeInt32BE(body.length + 4, 1)
  return Buffer.concat([head, body])
}

/** A proxy that appends a FATAL message to the first `count` ReadyForQuery packets, and then disconnects. */
async function closeWhenReady(
  to: URL,
  count: number,
): Promise<{ url: string; ended: () => number; close(): void }> {
  let ended = 0
  const gate = net.createServer((client) => {
    const server = net.connect(Number(to.port), to.hostname)
    client.pipe(server)
    server.on('data', (bytes: Buffer) => {
      if (ended >= count || !bytes.subarray(-6, -1).equals(READY)) return void client.write(bytes)
      ended++
      client.end(Buffer.concat([bytes, fatalMessage()]))
      server.destroy()
    })
    for (const [one, other] of [
      [client, server],
      [server, client],
    ] as const)
      one.on('error', () => {}).on('close', () => other.destroy())
  })
  await new Promise<void>((resolve) => gate.listen(0, '127.0.0.1', resolve))
  const url = new URL(to)
  url.port = String((gate.address() as net.AddressInfo).port)
  return { url: url.href, ended: () => ended, close: () => gate.close() }
}

// An 'error' event without a listener would fail the test run as an uncaught exception.
it('survives connections that the server closes at the moment when they become ready', async () => {
  const gate = await closeWhenReady(new URL(database.url), 3)
  const pool = new pg.Pool({ connectionString: gate.url })
  const store = postgres(pool)
  try {
    const answered = await until(() =>
      store.query<{ one: number }>(sql`select 1 as one`).catch(() => undefined),
    )
    expect(answered).toEqual([{ one: 1 }])
    expect(gate.ended()).toBe(3)
  } finally {
    await pool.end()
    gate.close()
  }
})
