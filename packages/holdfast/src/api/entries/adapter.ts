// For authors of adapters: for a database library, a broker or a lock engine.

export type { LockEngine } from '../../concurrency/lock/engine.ts'
export type { Broker } from '../../messaging/broker/broker.ts'
export type {
  Adapter,
  AdapterOptions,
  AdapterResult,
  AdapterStatement,
  OpenTransaction,
} from '../adapter/adapter.ts'
export { fromAdapter } from '../adapter/from-adapter.ts'
