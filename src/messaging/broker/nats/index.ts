export { type NatsBroker, type NatsClient, type NatsOptions, natsBroker } from './nats.ts'
export type { JetStreamLike, NatsHeadersLike } from './nats-client.ts'
