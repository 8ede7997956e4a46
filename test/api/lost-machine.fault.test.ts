/**
 * A machine vanishes while the database sends it a reply that exceeds the buffers of its socket. That session has not
 * committed and is not idle, so it keeps its locks unless the server gives up on it.
 */
import { randomBytes } from 'node:crypto'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { until } from '#support/wait'
import { freshShop, openShop } from './messages/shop.ts'

const LARGE = `<html>${randomBytes(700_000).toString('base64')}`

/** A proxy that stops reading without closing the connection, at the first large reply after `isArmed`. */
async function vanishing(url: string, isArmed: () => boolean) {
  const target = new URL(url)
  const sockets: Socket[] = []
  const network = { url, isLost: false }
  const server = createServer((client) => {
    sockets.push(client.on('error', () => {}))
    if (network.isLost) return
    const database = connect(Number(target.port), target.hostname).on('error', () => {})
    sockets.push(database)
    client.on('data', (data) => network.isLost || database.write(data))
    database.on('data', (data) => {
      network.isLost ||= isArmed() && data.includes('<html>')
      if (network.isLost) for (const socket of sockets) socket.pause()
      else client.write(data)
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  network.url = Object.assign(new URL(url), { port: (server.address() as AddressInfo).port }).href
  const doomed = openShop(network.url)
  onTestFinished(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return { network, doomed }
}

it.for([
  { claim: 'first claim', begunBefore: 0 },
  { claim: 'claim in a backlog', begunBefore: 1 },
])(
  'a worker whose machine disappears during its $claim does not block other workers',
  async ({ begunBefore }) => {
    const { hf, url } = await freshShop('postgres')
    const begun = { doomed: 0, mail: 0, other: 0 }
    const { network, doomed } = await vanishing(url, () => begun.doomed >= begunBefore)
    const limit = { concurrency: 20 }
    const mail = hf.job('mail', (_: string) => void begun.mail++, limit)
    const other = hf.job('other', () => void begun.other++)
    await mail.startMany(hf, Array(30).fill({ input: LARGE }))
    void doomed.hf.worker([doomed.hf.job('mail', () => void begun.doomed++, limit)]).start()
    await until(() => network.isLost)

    await other.start(hf, undefined)
    void hf.worker([mail, other]).start()
    await until(() => begun.mail >= 10 && begun.other === 1, { deadlineMs: 60_000 })
    expect(begun.other).toBe(1)
  },
)
