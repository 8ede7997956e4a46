import { tcpProxy } from '../tcp-proxy.ts'

const CANCEL_CODE = 80_877_102

/** Starts a proxy in front of PostgreSQL, on which a connection goes silent when it sends a chosen statement. */
export async function silencingProxy(databaseUrl: string, { losesCancelRequests = false } = {}) {
  const url = new URL(databaseUrl)
  let next: RegExp | undefined
  let silenced = 0
  const proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk(chunk, direction) {
      if (direction === 'down') return undefined
      if (losesCancelRequests && chunk.length === 16 && chunk.readInt32BE(4) === CANCEL_CODE) return 'silence'
      if (!next?.test(chunk.toString('latin1'))) return undefined
      next = undefined
      silenced += 1
      return 'silence'
    },
  })
  url.host = `${proxy.host}:${proxy.port}`
  return {
    url: url.href,
    /** Silences the next connection that sends a matching statement. The server does not receive it. */
    silenceAt(statement: RegExp): void {
      next = statement
    },
    /** Returns how many connections `silenceAt` has silenced. */
    silenced: () => silenced,
    cut: proxy.cut,
    [Symbol.asyncDispose]: proxy.close,
  }
}
