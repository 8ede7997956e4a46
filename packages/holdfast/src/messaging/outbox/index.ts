export type { ListenClient, OpenListenClient } from '../../store/listener.ts'
export {
  type DeadLetter,
  type DeadLetterChange,
  type DeadLetterFilter,
  type DeadLetters,
  deadLetters,
} from '../dead-letters/dead-letters.ts'
export { deadLetterTables } from '../dead-letters/tables.ts'
export type { TopicName, TopicOptions, Topics } from '../topics.ts'
export type { OutboundMessage, PayloadOf } from './message.ts'
export { createOutbox, type Outbox, type OutboxStats, type Published } from './outbox.ts'
export type { OutboxOptions } from './outbox-options.ts'
export type { Relay } from './relay/relay.ts'
export type { RelayOptions } from './relay/relay-options.ts'
export type { RelayStats } from './relay/stats.ts'
export { outboxTables } from './tables.ts'
