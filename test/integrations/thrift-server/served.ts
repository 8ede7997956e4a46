import { once } from 'node:events'
import { connect } from 'node:net'
import { hfOn } from '#support/on-store'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import type { ServeThriftOptions } from '../../../src/integrations/thrift-server/options.ts'
import { serveThrift } from '../../../src/integrations/thrift-server/serve-thrift.ts'
import { encodeThriftMessage, KIND } from '../../../src/primitives/thrift/binary.ts'
import { ClientConnection } from '../../../src/primitives/thrift/client-connection.ts'
import { authenticate, type Method } from '../../../src/primitives/thrift/idl.ts'
import type { Store } from '../../../src/store/store.ts'

export const TOKEN = 'a token for the tests'
export const LOGIN = frameOf(authenticate, { token: TOKEN })

export function serve(store: Store, options: Partial<ServeThriftOptions> = {}) {
  return serveThrift(hfOn(store), { token: TOKEN, log: silentLog, ...options, port: options.port ?? 0 })
}

/** Opens an authenticated connection, which closes when the server stops. */
export async function clientOf({ port }: { port: number }): Promise<ClientConnection> {
  const client = new ClientConnection({ host: '127.0.0.1', port })
  await client.call(authenticate, { token: TOKEN })
  return client
}

export function frameOf<Args>({ name, args }: Method<Args, unknown>, value: NoInfer<Args>): Buffer {
  return encodeThriftMessage({ name, kind: KIND.call, sequence: 1 }, args, value)
}

/** Opens a socket and sends raw bytes. `closed` resolves with everything that the server sent. */
export async function rawSocket({ port }: { port: number }, ...sent: Buffer[]) {
  const socket = connect(port, '127.0.0.1').on('error', () => {})
  const chunks: Buffer[] = []
  socket.on('data', (chunk: Buffer) => chunks.push(chunk))
  const closed = new Promise<string>((resolve) =>
    socket.on('close', () => resolve(Buffer.concat(chunks).toString())),
  )
  await once(socket, 'connect')
  socket.write(Buffer.concat(sent))
  return { socket, closed }
}
