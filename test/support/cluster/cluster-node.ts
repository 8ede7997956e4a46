/** The interfaces through which fault tests control an etcd or ZooKeeper cluster. */
import { connect } from 'node:net'
import { isListening } from '../ports.ts'
import { until } from '../wait.ts'

export type ClusterKind = 'etcd' | 'zookeeper'

export interface ClusterNode {
  /** `http://host:port` for etcd, `host:port` for ZooKeeper. */
  readonly url: string
  /** Kills the node with SIGKILL. */
  kill(): Promise<void>
  start(): Promise<void>
  /** Disconnects the node from the other nodes and from all clients, until `heal` is called. */
  cut(): void
  heal(): void
  /** Stops the node's process and leaves its connections open, until `thaw`. Only for clusters of the test. */
  freeze?(): void
  thaw?(): void
  /** Disconnects the node from the other nodes but not from clients, until `heal` is called. */
  cutFromPeers?(): void
}

export interface Cluster extends AsyncDisposable {
  readonly nodes: readonly ClusterNode[]
  leader(): Promise<ClusterNode>
}

export interface ClusterToTest {
  /** Whether tests may kill or disconnect nodes. False for an external cluster without a control command. */
  readonly breakable: boolean
  /** A lease duration that the cluster accepts. */
  readonly ttlMs: number
  open(): Promise<Cluster>
}

/** Waits until the cluster has a leader, and returns that node. */
export function leaderOf<N extends { readonly url: string }>(
  kind: ClusterKind,
  nodes: readonly N[],
): Promise<N> {
  return until(
    async () => {
      const leading = await Promise.all(nodes.map((node) => leads(kind, node.url)))
      return nodes.find((_, i) => leading[i])
    },
    { intervalMs: 100, what: `${kind} to have a leader` },
  )
}

export async function untilListening(url: string): Promise<void> {
  const { hostname, port } = addressOf(url)
  await until(() => isListening(port, hostname), {
    intervalMs: 50,
    what: `${url} to listen`,
  })
}

/** Returns whether the node is the leader. Returns false if the node does not respond. */
async function leads(kind: ClusterKind, url: string): Promise<boolean> {
  try {
    return kind === 'etcd' ? await etcdLeads(url) : (await srvr(url)).includes('Mode: leader')
  } catch {
    return false
  }
}

async function etcdLeads(url: string): Promise<boolean> {
  const response = await fetch(`${url}/v3/maintenance/status`, {
    method: 'POST',
    body: '{}',
    signal: AbortSignal.timeout(1_000),
  })
  const status = (await response.json()) as { leader?: string; header?: { member_id: string } }
  return status.leader !== undefined && status.leader === status.header?.member_id
}

/** Sends `srvr`, the only four-letter command that ZooKeeper allows by default, and returns the reply. */
function srvr(url: string): Promise<string> {
  const { hostname, port } = addressOf(url)
  return new Promise((resolve, reject) => {
    const socket = connect(port, hostname)
    let text = ''
    socket.setTimeout(1_000, () => socket.destroy(new Error('ZooKeeper did not reply')))
    socket.on('connect', () => socket.write('srvr'))
    socket.on('data', (data) => {
      text += data.toString()
    })
    socket.on('error', reject)
    socket.on('close', () => resolve(text))
  })
}

function addressOf(url: string): { hostname: string; port: number } {
  const { hostname, port } = new URL(url.includes('://') ? url : `tcp://${url}`)
  return { hostname, port: Number(port) }
}
