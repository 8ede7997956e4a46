/** Members as the guide sets them up: the public API, default options, and HTTP between them. */

import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { silentLog } from 'holdfast'
import {
  type Collections,
  createReplica,
  handlePeerRequest,
  httpPeer,
  type PeerLink,
  type ReplicaOptions,
  type ReplicationOptions,
} from 'holdfast/replica'
import { onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import type { StoreKind } from '#support/stores'
import { until } from '#support/wait'

export async function listen(listener: RequestListener): Promise<string> {
  // On a busy machine, the server could otherwise close an idle connection while a client reuses it.
  const server = createServer({ keepAliveTimeout: 600_000 }, listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
}

interface Peer {
  readonly id: string
  readonly link: PeerLink
}

export async function openMember<const C extends Collections>(kind: StoreKind, options: ReplicaOptions<C>) {
  const warnings: string[] = []
  const log = { ...silentLog, warn: (...line: unknown[]) => void warnings.push(JSON.stringify(line)) }
  const opened = await freshHoldfast(kind, { log })
  onTestFinished(async () => opened[Symbol.asyncDispose]())
  const { hf } = opened
  const replica = createReplica(hf, options)
  /** The requests that this member has answered, and the bodies in both directions. */
  const traffic = { requests: 0, bytes: 0 }
  const address = await listen(async (request, response) => {
    const question = await text(request).catch(() => '')
    const { status, body } = await handlePeerRequest(replica, question)
    traffic.requests++
    traffic.bytes += question.length + body.length
    response.writeHead(status).end(body)
  })

  async function start(peer: Peer, given?: ReplicationOptions) {
    const replication = replica.replication({ peers: { [peer.id]: peer.link }, ...given })
    const worker = hf.worker([replication])
    await worker.start()
    return { replication, worker }
  }

  return {
    ...opened,
    id: options.id,
    replica,
    address,
    link: httpPeer({ url: address }),
    traffic,
    warnings,
    start,
    put: (collection: keyof C & string, key: string, value: unknown) =>
      hf.transaction((tx) => replica.put(tx, collection as never, key, value as never)),
    /** Runs exactly one exchange: the one with which a worker starts. */
    async pull(peer: Peer): Promise<void> {
      const { replication, worker } = await start(peer, { pullIntervalMs: 2_000_000 })
      await until(() => replication.stats().pulls > 0, { intervalMs: 2 })
      await worker.stop()
    },
  }
}
