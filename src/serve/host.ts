import type { LockEngine } from '../concurrency/lock/engine.ts'
import type { Broker } from '../messaging/broker/broker.ts'
import type { BrokerConfig } from './config.ts'

/** The services that the server needs from the command line, which reads files and loads drivers. */
export interface ServeHost {
  readText(path: string): string
  openLocks(url: string): Promise<{ readonly engine: LockEngine; close(): unknown }>
  /** Returns the `broker` option of `holdfast`, which adds each connection's cleanup to `closers`. */
  brokerFactory(config: BrokerConfig, closers: (() => unknown)[]): Promise<() => Promise<Broker>>
}
