export type { Consumer, ConsumerStats, DrainUntilIdleOptions } from './consumer.ts'
export type {
  BatchHandler,
  ConsumerBase,
  Handler,
  HandlerContext,
} from './consumer-options.ts'
export type { Handled } from './handle.ts'
export {
  type ConsumerOptions,
  createInbox,
  type HandleMessageOptions,
  type Inbox,
  type InboxOptions,
} from './inbox.ts'
export type { ReceivedMessage, ReceivedPayloadOf } from './received-message.ts'
export type { ConsumerRetry } from './retry-policy.ts'
export { inboxTables } from './tables.ts'
