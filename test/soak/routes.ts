/**
 * Each broker has its own outbox in the PostgreSQL cluster. `cluster` and `file` are store queues. Only the
 * cluster loses commits. The SQLite file and NATS keep all their data.
 */
export const BROKERS = ['cluster', 'file', 'nats'] as const
export type BrokerName = (typeof BROKERS)[number]

/**
 * The consumer groups. A group that writes to the PostgreSQL cluster never reads from a broker outside the
 * cluster. A failover could lose such a group's writes, and the broker would not redeliver the acknowledged
 * messages.
 */
export const GROUPS = [
  // A worker with the default path: it moves and claims in the cluster, without a relay.
  { name: 'default-path', broker: undefined, store: 'cluster' },
  { name: 'cluster-to-cluster', broker: 'cluster', store: 'cluster' },
  { name: 'cluster-to-file', broker: 'cluster', store: 'file' },
  { name: 'file-to-file', broker: 'file', store: 'file' },
  { name: 'nats-to-file', broker: 'nats', store: 'file' },
] as const
export type Group = (typeof GROUPS)[number]

export interface Places {
  readonly cluster: string
  readonly file: string
  readonly nats: string
  /** The file to which all publishers append a line before and after each transaction. */
  readonly journal: string
}

export interface JournalLine {
  readonly type: 'invoke' | 'ok'
  readonly id: string
  readonly key: string
}
