export type {
  BatchOrigin,
  Broker,
  Delivery,
  Message,
  Publisher,
  PublishResult,
  SubscribeOptions,
  Subscription,
} from './broker.ts'
export { type DirectBrokerOptions, directBroker } from './direct/direct-broker.ts'

export { partitionOf, partitionOfMessage } from './partition.ts'
