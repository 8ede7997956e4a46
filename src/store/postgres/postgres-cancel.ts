import { isIP, Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { HoldfastError } from '../../core/errors/errors.ts'
import { awaitReply } from '../transaction/await-reply.ts'
import type { PgClientLike, PgPoolLike } from './postgres-client.ts'

const CANCEL_CODE = 80_877_102
const TLS_CODE = 80_877_103

const CANCEL_WAIT_MS = 1_000

/**
 * Cancels the running statement of `client` with the protocol's CancelRequest. This request needs neither a
 * login nor a free connection slot, and connection poolers forward it.
 *
 * Guarantee: once this resolves, the request cannot cancel a later statement. The server closes the request's
 * socket only after it has signalled the backend. The timeout is one second.
 * @throws STORE_UNAVAILABLE if the request could not be sent or may still be in flight
 * @see PostgreSQL manual, Message Flow, "Canceling Requests in Progress"
 */
export async function cancelStatement(client: PgClientLike, pool: PgPoolLike): Promise<void> {
  const { processID, secretKey, host, port, ssl } = client
  if (typeof processID !== 'number' || typeof secretKey !== 'number' || !host || !port) {
    throw new HoldfastError(
      'STORE_UNAVAILABLE',
      { reason: 'cannot cancel the statement because the driver does not expose a cancel key' },
      { outcome: 'not-applied' },
    )
  }
  const request = Buffer.alloc(16)
  request.writeInt32BE(16, 0)
  request.writeInt32BE(CANCEL_CODE, 4)
  request.writeInt32BE(processID, 8)
  request.writeInt32BE(secretKey, 12)

  // A connector, such as that of Cloud SQL, provides the only way to the server.
  const { stream } = Object(pool.options)
  const plain: Socket = typeof stream === 'function' ? stream(pool.options) : new Socket()
  let wire: Socket = plain
  try {
    const cancelled = new Promise<void>((resolve, reject) => {
      plain.on('error', reject)
      if (host.startsWith('/')) plain.connect(`${host}/.s.PGSQL.${port}`)
      else plain.connect(port, host)
      plain.once('connect', () => {
        if (!ssl) return send(plain)
        plain.once('data', ([answer]) => {
          if (answer !== 'S'.charCodeAt(0)) return reject(new Error('the server does not accept TLS'))
          const servername = isIP(host) ? undefined : host
          wire = connectTls({
            host, // without a server name, the certificate is checked against this
            ...(ssl === true ? {} : { ...ssl, key: ssl.key }), // pg makes the key non-enumerable
            ...(servername && { servername }),
            socket: plain,
          })
          wire.on('error', reject)
          wire.once('secureConnect', () => send(wire))
        })
        const handshake = Buffer.alloc(8)
        handshake.writeInt32BE(8, 0)
        handshake.writeInt32BE(TLS_CODE, 4)
        plain.write(handshake)
      })
      function send(socket: Socket): void {
        socket.once('end', resolve).once('close', resolve).resume()
        socket.write(request)
      }
    })
    await awaitReply(CANCEL_WAIT_MS, cancelled)
  } catch (cause) {
    throw new HoldfastError(
      'STORE_UNAVAILABLE',
      { reason: 'the server did not reply to the request to cancel a statement' },
      { outcome: 'not-applied', cause },
    )
  } finally {
    wire.destroy()
    plain.destroy()
  }
}
