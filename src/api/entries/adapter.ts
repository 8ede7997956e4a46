// For authors of adapters: for a database library, a broker or a lock engine.

export type {
  EnqueueOptions,
  LockEngine,
  LockGrant,
  LockReply,
  LockRequest,
} from '../../concurrency/lock/engine.ts'
export type {
  Broker,
  Publisher,
  PublishResult,
  SubscribeOptions,
  Subscription,
} from '../../messaging/broker/broker.ts'
export type {
  Adapter,
  AdapterOptions,
  AdapterResult,
  AdapterStatement,
  OpenTransaction,
} from '../adapter/adapter.ts'
export { fromAdapter } from '../adapter/from-adapter.ts'
