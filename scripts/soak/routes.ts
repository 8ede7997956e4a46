/**
 * Each broker has its own outbox in the cluster. `cluster` and `file` are store queues. The cluster goes back in time; the
 * SQLite file and NATS do not.
 */
export const BROKERS = ['cluster', 'file', 'nats'] as const
export type BrokerName = (typeof BROKERS)[number]

/**
 * The consumer groups. No group has its store in the cluster and its broker outside: a failover would undo the effects of
 * messages that the broker considers acknowledged.
 */
export const GROUPS = [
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
