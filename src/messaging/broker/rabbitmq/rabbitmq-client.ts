/** The part of `rabbitmq-client` 5 that this adapter calls. The application passes the driver in. */
export interface RabbitConnectionLike {
  readonly ready: boolean
  /** Waits until all channels are closed. */
  close(): Promise<void>
  unsafeDestroy(): void
  acquire(options?: { emitErrorsFromChannel?: boolean }): Promise<RabbitChannelLike>
  on(event: 'error', listener: (error: unknown) => void): unknown
  on(event: 'connection', listener: () => void): unknown
  on(event: 'connection.blocked', listener: (reason: string) => void): unknown
}

export interface RabbitChannelLike {
  readonly active: boolean
  close(): Promise<void>
  confirmSelect(): Promise<void>
  exchangeDeclare(params: {
    exchange: string
    type?: string
    durable?: boolean
    passive?: boolean
  }): Promise<void>
  queueDeclare(params: {
    queue: string
    durable?: boolean
    passive?: boolean
    arguments?: Record<string, string | number | boolean>
  }): Promise<unknown>
  queueBind(params: { queue: string; exchange: string; routingKey: string }): Promise<void>
  queueDelete(params: { queue: string }): Promise<unknown>
  basicQos(params: { prefetchCount: number }): Promise<void>
  basicPublish(envelope: RabbitEnvelope, body: Buffer): Promise<void>
  basicConsume(params: { queue: string }, callback: (message: RabbitMessageLike) => void): Promise<unknown>
  basicAck(params: { deliveryTag: number }): void
  on(event: 'basic.return', listener: (message: RabbitMessageLike) => void): unknown
  on(event: 'basic.cancel', listener: (consumerTag: string, error: unknown) => void): unknown
  on(event: 'close', listener: () => void): unknown
  on(event: 'error', listener: (error: unknown) => void): unknown
}

/** The properties that travel as headers with the prefix `amqp_`, as in Spring AMQP. */
export const PROPERTIES = [
  'contentType',
  'contentEncoding',
  'correlationId',
  'replyTo',
  'type',
  'appId',
] as const

export type RabbitProperties = { [Name in (typeof PROPERTIES)[number]]?: string }

export interface RabbitEnvelope extends RabbitProperties {
  readonly exchange: string
  readonly routingKey: string
  readonly mandatory: boolean
  readonly durable: boolean
  readonly messageId?: string
  readonly headers: Record<string, unknown>
}

export interface RabbitMessageLike extends RabbitProperties {
  readonly exchange: string
  readonly routingKey: string
  readonly messageId?: string | undefined
  /** In seconds. */
  readonly timestamp?: number | undefined
  // biome-ignore lint/suspicious/noExplicitAny: header tables hold values of any AMQP type
  readonly headers?: Record<string, any> | undefined
  // biome-ignore lint/suspicious/noExplicitAny: the driver's type; `keepBytes` makes it a Buffer
  readonly body: any
  readonly deliveryTag?: number
  readonly redelivered?: boolean
}
