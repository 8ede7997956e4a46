import { connect, isIP, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { HoldfastError } from '../../core/errors/errors.ts'
import { withoutToken } from '../../core/text/secrets.ts'
import { systemClock } from '../../core/time/clock.ts'
import { type Deferred, deferred } from '../../core/time/deferred.ts'
import { decodeThriftMessage, encodeThriftMessage, KIND, malformedFrame, struct } from './binary.ts'
import { Frames, inTransport, type Transport } from './frames.ts'
import { applicationException, type Method, type Reply, UNKNOWN_METHOD } from './idl.ts'

/** The TLS settings of a Thrift client. Certificates and keys must be in PEM format. */
export interface ThriftClientTls {
  /** The trusted certificate authorities. Default: the authorities that Node trusts. */
  readonly ca?: string | Buffer | undefined
  /** The client's certificate, for mutual TLS. Default: none. */
  readonly cert?: string | Buffer | undefined
  /** The private key of `cert`. Default: none. */
  readonly key?: string | Buffer | undefined
  /** The name that the server's certificate must contain. Default: the host name. */
  readonly servername?: string | undefined
}

export interface ThriftAddress {
  readonly host: string
  readonly port: number
  readonly tls?: ThriftClientTls | undefined
  /** Default `framed`. */
  readonly transport?: Transport | undefined
}

/** A method name that no server implements. Calling it shows whether a Thrift server is responding. */
export const PROBE = { name: 'holdfastProbe', args: struct({}), reply: struct({}) } as Method<object, void>
/**
 * A service name that no server implements. A multiplexed server responds with "unknown method" only if the
 * call includes some service name.
 */
export const PROBE_SERVICE = 'HoldfastProbe'
const REPLY_BYTES_MAX = 2_000_000

/**
 * A connection with at most one call in flight, because ThriftPy handles a connection's calls sequentially.
 * Any transport or protocol error closes the connection, so that a late reply never reaches another call.
 */
export class ClientConnection {
  /** Resolves when a request can be sent. */
  readonly opened: Promise<void>
  readonly socket: Socket
  readonly createdAtMs = systemClock.monotonic()
  /** True if the server has sent anything on this connection. */
  hasReceived = false
  isClosedByServer = false
  readonly #transport: Transport
  readonly #frames = new Frames()
  #waiting: { readonly reply: Deferred<Buffer>; readonly limitBytes: number } | undefined
  #sequence = 0

  constructor({ host, port, tls, transport = 'framed' }: ThriftAddress) {
    this.#transport = transport
    const opened = deferred<void>()
    this.opened = opened.promise
    const servername = tls?.servername ?? (isIP(host) === 0 ? host : undefined)
    this.socket = tls
      ? connectTls({ ...tls, host, port, servername }, opened.resolve)
      : connect({ host, port }, opened.resolve)
    const fail = (error: NodeJS.ErrnoException): void => {
      this.isClosedByServer ||= error.code === 'ECONNRESET' || error.code === 'EPIPE'
      opened.reject(error)
      this.#waiting?.reply.reject(error)
    }
    this.socket
      .setNoDelay()
      .on('data', (chunk: Buffer) => this.#receive(chunk))
      .on('end', () => {
        this.isClosedByServer = true
        this.close()
      })
      .on('error', fail)
      .on('close', () => fail(new Error('the connection was closed')))
  }

  /**
   * Sends a call and waits for the reply without a timeout. Use `close` to abort the call. If this method
   * throws, the call's outcome is unknown. `service` selects a processor of a multiplexed server.
   */
  async call<Args, Result>(
    method: Method<Args, Result>,
    args: NoInfer<Args>,
    limitBytes = REPLY_BYTES_MAX,
    service?: string,
  ): Promise<Reply<Result>> {
    const { token } = args as { readonly token?: string }
    try {
      const { kind, name, sequence, body } = await this.#exchange(method, args, limitBytes, service)
      if (kind === KIND.exception) {
        const { type, message = `type ${type}` } = body(applicationException)
        if (type !== UNKNOWN_METHOD)
          throw new Error(`application exception: ${withoutToken(message, token).slice(0, 200)}`)
        throw new HoldfastError('HANDLER_MISSING', {
          reason: `the service does not have the method ${fullNameOf(method, service)}; in Python, add it with holdfast_client.thrift.extend`,
        })
      }
      if (kind !== KIND.reply || name !== method.name || sequence !== this.#sequence)
        throw malformedFrame('it is not the reply to this call')
      const answer = body(method.reply)
      for (const field of Object.values(answer) as { message?: string }[])
        if (field?.message !== undefined) field.message = withoutToken(field.message, token)
      return answer
    } catch (error) {
      this.close()
      throw error
    }
  }

  /** Resolves when a Thrift server has responded on this connection, usually with "unknown method". */
  async probe({ isMultiplexed }: { readonly isMultiplexed: boolean }): Promise<void> {
    await this.#exchange(PROBE, {}, REPLY_BYTES_MAX, isMultiplexed ? PROBE_SERVICE : undefined)
  }

  close(): void {
    this.socket.destroy()
  }

  async #exchange<Args, Result>(
    method: Method<Args, Result>,
    args: Args,
    limitBytes: number,
    service: string | undefined,
  ) {
    if (this.socket.destroyed) throw new Error('the connection was closed')
    this.#sequence = (this.#sequence + 1) | 0
    const header = { name: fullNameOf(method, service), kind: KIND.call, sequence: this.#sequence }
    const reply = deferred<Buffer>()
    this.#waiting = { reply, limitBytes }
    this.socket.write(inTransport(encodeThriftMessage(header, method.args, args), this.#transport))
    return decodeThriftMessage(await reply.promise)
  }

  #receive(chunk: Buffer): void {
    this.hasReceived = true
    try {
      if (this.#waiting === undefined)
        throw malformedFrame('it arrived while no call was waiting for a reply')
      this.#frames.push(chunk)
      const frame = this.#frames.next(this.#waiting.limitBytes)
      if (frame === undefined) return
      this.#waiting.reply.resolve(frame)
      this.#waiting = undefined
      if (!this.#frames.isEmpty) this.close()
    } catch (error) {
      this.socket.destroy(error as Error)
    }
  }
}

function fullNameOf({ name }: { readonly name: string }, service: string | undefined): string {
  return service === undefined ? name : `${service}:${name}`
}
