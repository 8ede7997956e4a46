import type { Broker } from '../../../packages/holdfast/src/messaging/broker/broker.ts'

/** A server that a test may kill and restart. It keeps its data. */
export interface BrokerServer {
  kill(): Promise<void>
  start(): Promise<void>
}

/** The resources that an adapter provides for one test. */
export interface BrokerSetup {
  /** Opens an independent broker instance, as another process would. The suite closes it. */
  open(): Promise<Broker>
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
  open(): Promise<Broker>
}
