export type { TopicName, TopicOptions, Topics } from '../core/topics.ts'
export type { ListenClient, OpenListenClient } from '../store/listener.ts'
export {
  type DeadLetter,
  type DeadLetterChange,
  type DeadLetterFilter,
  type DeadLetters,
  deadLetters,
} from './dead-letters.ts'
export type { RelayFigures } from './figures.ts'
export type { OutboundMessage, PayloadOf } from './message.ts'
export { createOutbox, type Outbox, type OutboxFigures, type Published } from './outbox.ts'
export type { OutboxOptions } from './outbox-options.ts'
export type { Relay } from './relay.ts'
export type { RelayOptions } from './relay-options.ts'
export { deadLetterTables, outboxTables } from './tables.ts'
