import type { Broker } from '../../../src/messaging/broker/broker.ts'

/** A server that a test may kill and restart. It keeps its data. */
export interface BrokerServer {
  kill(): Promise<void>
  start(): Promise<void>
}

export interface ForeignRecord {
  readonly partition?: number
  readonly key?: string | Buffer
  readonly value: string | Buffer | null
  readonly headers?: Record<string, string | Buffer>
  /** Used only if the broker has no other identity of a record. */
  readonly id?: string
}

export interface ReceivedRecord {
  /** The routing key, the subject, or `partition/key`. */
  readonly address: string
  readonly value: string
  readonly headers: Record<string, string>
}

/** A client that knows nothing of Holdfast. */
export interface ForeignClient {
  /** True if records have keys and can be tombstones. */
  readonly hasKeys: boolean
  create(topic: string, partitions: number): Promise<void>
  grow(topic: string, partitions: number): Promise<void>
  send(topic: string, records: readonly ForeignRecord[]): Promise<void>
  receive(topic: string, isComplete: (all: readonly ReceivedRecord[]) => boolean): Promise<ReceivedRecord[]>
  close(): Promise<void>
}

/** By default, a broker creates its topics. */
export interface OpenOptions {
  readonly createTopics?: boolean
}

/** The resources that an adapter provides for one test. */
export interface BrokerSetup {
  /** Opens an independent broker instance, as another process would. The suite closes it. */
  open(options?: OpenOptions): Promise<Broker>
  /** Required if the broker `isShared`. `dispose` closes the client. */
  foreign?(): Promise<ForeignClient>
  /** Starts a subscriber process that never acknowledges, and kills it after `count` deliveries. */
  readonly crashSubscriber: (options: {
    topic: string
    group: string
    partition: number
    count: number
  }) => Promise<{
    /** The ids of the messages that the process had received when it was killed. */
    readonly held: readonly string[]
  }>
  /** Required if `restarts` is above 0. */
  readonly server?: BrokerServer
  dispose(): Promise<void>
}

/** Provides each test of the suite with its own set-up. */
export interface BrokerFixture {
  readonly setup: BrokerSetup
  /** Opens a broker instance that is closed after the test. */
  open(options?: OpenOptions): Promise<Broker>
}
