export { type KafkaBroker, type KafkaOptions, kafka } from './kafka.ts'
export type { KafkaDriverLike } from './kafka-client.ts'
