/**
 * The parts of `@nats-io/jetstream` 3 and `@nats-io/nats-core` 3 that this adapter calls. The application
 * passes them in.
 */
export interface JetStreamLike {
  publish(
    subject: string,
    payload: string | Uint8Array,
    // biome-ignore lint/suspicious/noExplicitAny: `headers` is an instance of a class in the driver
    options: { msgID: string; headers: any; timeout: number; expect: { streamName: string } },
  ): Promise<{ readonly duplicate: boolean }>
  jetstreamManager(checkAPI?: boolean): Promise<JetStreamManagerLike>
  readonly consumers: { get(stream: string, name: string): Promise<NatsConsumerLike> }
}

export interface NatsConnectionLike {
  /** Returns `host:port` of the current server, or of the last server while disconnected. */
  getServer(): string
  isClosed(): boolean
  status(): AsyncIterable<{ readonly type: string }>
}

export interface NatsHeadersLike {
  append(name: string, value: string): void
}

export interface JetStreamManagerLike {
  readonly streams: {
    info(stream: string): Promise<NatsStreamInfo>
    // biome-ignore lint/suspicious/noExplicitAny: the driver's configuration type uses its own enums
    add(config: any): Promise<NatsStreamInfo>
  }
  readonly consumers: {
    // biome-ignore lint/suspicious/noExplicitAny: the driver's configuration type uses its own enums
    add(stream: string, config: any): Promise<unknown>
    delete(stream: string, consumer: string): Promise<boolean>
    list(stream: string): NatsListerLike
  }
}

/** `offset` and `pageInfo` are private fields of the driver: where the next page begins, and the server's last reply. */
interface NatsListerLike {
  next(): Promise<NatsConsumerInfo[]>
  offset?: number
  readonly pageInfo?: { readonly missing?: string[] | null; readonly total?: number }
}

export interface NatsStreamInfo {
  readonly config: { readonly subjects?: string[]; readonly retention?: string }
  readonly created: string
  readonly state: { readonly first_seq: number; readonly last_seq: number; readonly last_ts: string }
}

/** The settings that say where a consumer starts. */
export interface NatsStart {
  readonly deliver_policy?: string
  readonly opt_start_seq?: number
  readonly opt_start_time?: string
}

export interface NatsConsumerInfo {
  readonly name: string
  readonly created: string
  readonly config?: NatsStart & { readonly filter_subject?: string; readonly description?: string }
  readonly ack_floor: { readonly stream_seq: number }
  readonly delivered: { readonly stream_seq: number }
}

interface NatsConsumerLike {
  consume(options: {
    max_messages: number
    expires: number
    abort_on_missing_resource: boolean
    callback: (message: NatsMessageLike) => void
  }): Promise<NatsMessagesLike>
}

export interface NatsMessagesLike {
  // biome-ignore lint/suspicious/noConfusingVoidType: as the driver declares it
  close(): Promise<void | Error>
  // biome-ignore lint/suspicious/noConfusingVoidType: as the driver declares it
  closed(): Promise<void | Error>
}

export interface NatsMessageLike {
  readonly redelivered: boolean
  readonly info: {
    readonly streamSequence: number
    readonly deliverySequence: number
    readonly timestampNanos: number
  }
  readonly subject: string
  readonly headers: Iterable<[string, string[]]> | undefined
  readonly data: Uint8Array
  ackAck(options: { timeout: number }): Promise<boolean>
}
