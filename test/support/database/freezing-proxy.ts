import { tcpProxy } from '../tcp-proxy.ts'

/** Starts a proxy in front of PostgreSQL that can act like a frozen server, which accepts connections but never replies. */
export async function freezingProxy(databaseUrl: string) {
  const url = new URL(databaseUrl)
  let held: (() => void)[] | undefined
  const proxy = await tcpProxy({
    target: { host: url.hostname, port: Number(url.port) },
    onChunk: () => held && new Promise((resolve) => held?.push(resolve)),
  })
  url.host = `${proxy.host}:${proxy.port}`
  return {
    url: url.href,
    freeze(): void {
      held ??= []
    },
    refuse: proxy.refuse,
    /** Returns how many chunks are waiting for `heal`. */
    held: () => held?.length ?? 0,
    /** Undoes `freeze` and `refuse`. No data is lost. */
    heal(): void {
      for (const forward of held ?? []) forward()
      held = undefined
      proxy.heal()
    },
    [Symbol.asyncDispose]: proxy.close,
  }
}
