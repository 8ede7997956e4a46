/** A system under test. It publishes messages in a transaction and calls a handler after the commit. */
export interface OutboxSystem {
  readonly name: string
  /** Messages of one key reach the handler in order. */
  readonly ordered: boolean
  open(url: string, role: 'both' | 'publisher' | 'consumer'): Promise<OpenSystem>
}

export interface OpenSystem {
  /** Creates the tables. Called once per database, before the other methods. */
  setup(): Promise<void>
  /** Runs one transaction that publishes `messages`, the way this system's users would write it. */
  publish(messages: readonly BenchMessage[]): Promise<void>
  consume(handler: (payload: BenchPayload) => void): Promise<{ stop(): Promise<void> }>
  close(): Promise<void>
}

export interface BenchMessage {
  /** Empty for a message without a key. */
  readonly key: string
  readonly payload: BenchPayload
}

export interface BenchPayload {
  readonly n: number
  readonly sentAt: number
}
