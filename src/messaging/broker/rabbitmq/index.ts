export { type RabbitMqBroker, type RabbitMqOptions, rabbitmqBroker } from './rabbitmq.ts'
export type { RabbitChannelLike, RabbitConnectionLike } from './rabbitmq-client.ts'
