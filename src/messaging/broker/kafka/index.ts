export { type KafkaBroker, type KafkaOptions, kafkaBroker } from './kafka.ts'
export type { KafkaDriverLike } from './kafka-client.ts'
