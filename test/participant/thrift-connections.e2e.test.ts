import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { callThriftStep } from 'holdfast/thrift'
import { expect, it, onTestFinished } from 'vitest'
import { LONG_WAIT_MS } from '#support/time/limits'
import { until } from '#support/wait'
import { ClientConnection } from '../../src/primitives/thrift/client-connection.ts'
import { answerThrift } from './thrift-service.ts'

const answer = answerThrift(() => 'done')

async function serve(onConnection: (socket: Socket) => void) {
  const server = createServer({ pauseOnConnect: true }, onConnection).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const call = { saga: 'order', step: 'reserve', phase: 'do', epoch: 1n, input: 'soup' } as const
  const step = () =>
    callThriftStep(`thrift://127.0.0.1:${port}/reserve`, { ...call, timeoutMs: LONG_WAIT_MS })
  return { port, step }
}

it('lets another client in while it keeps calling a service that serves one connection at a time', async () => {
  let worker: Promise<unknown> = Promise.resolve()
  const { port, step } = await serve((socket) => {
    worker = worker.then(() => {
      answer(socket)
      return new Promise((resolve) => socket.resume().on('close', resolve))
    })
  })
  await step()
  const other = new ClientConnection({ host: '127.0.0.1', port, transport: 'buffered' })
  let isServed = false
  const served = other.opened.then(async () => {
    await other.probe({ isMultiplexed: false })
    isServed = true
    other.close()
  })
  while (!isServed) await step()
  await served
})

it('reuses a connection, but does not close it during a call that outlasts the time for reuse', async () => {
  const sockets: Socket[] = []
  const { step } = await serve((socket) => {
    sockets.push(socket)
    answer(socket)
    if (sockets.length > 1) socket.resume()
  })
  const slow = step()
  await until(() => sockets.length === 1)
  // The third connection shows that the second has become too old, so the first is too old as well.
  while (sockets.length < 3) await step()
  sockets[0]?.resume()
  await slow
  await until(() => sockets[0]?.closed)
  expect(sockets[0]?.bytesWritten).toBeGreaterThan(0)
  await until(async () => {
    const before = sockets.length
    await step()
    return sockets.length === before
  })
})
