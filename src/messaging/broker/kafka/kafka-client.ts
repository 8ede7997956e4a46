/**
 * The parts of `@platformatic/kafka` that this adapter uses: the connection class and the low-level requests.
 * The application passes them in. These request versions require Kafka 3.1 or later.
 */
export type KafkaDriverLike = {
  readonly Connection: new (clientId: string, options: object) => KafkaConnectionLike
} & {
  readonly [Name in keyof Replies]: { readonly api: { async(...args: never[]): Promise<unknown> } }
}

export interface KafkaConnectionLike {
  readonly status: string
  readonly socket: { destroy(): unknown } | undefined
  connect(host: string, port: number): unknown
  ready(): unknown
  close(): unknown
  on(event: 'error' | 'close', listener: () => void): unknown
}

export interface KafkaAddress {
  readonly host: string
  readonly port: number
}

export interface PartitionLeader {
  readonly topic: string
  /** Changes if the topic is deleted and created again. */
  readonly topicId: string
  readonly partition: number
  readonly address: KafkaAddress
  readonly epoch: number
}

/** Kafka's replies, reduced to the fields in use. `[T]` means that the adapter requests only one item. */
export interface Replies {
  metadataV12: {
    brokers: (KafkaAddress & { nodeId: number })[]
    topics: [
      {
        errorCode: number
        topicId: string
        partitions: { partitionIndex: number; leaderId: number; leaderEpoch: number }[]
      },
    ]
  }
  createTopicsV7: unknown
  findCoordinatorV4: { coordinators: [KafkaAddress] }
  initProducerIdV4: { producerId: bigint }
  produceV9: { responses: { name: string; partitionResponses: { index: number; errorCode: number }[] }[] }
  /** A server that throttles the client returns an empty list. */
  fetchV13: {
    readonly throttleTimeMs?: number

    responses: { topicId: string; partitions: (Fetched & { partitionIndex: number; errorCode: number })[] }[]
  }
  listOffsetsV7: { topics: [{ partitions: [{ offset: bigint }] }] }
  offsetFetchV8: {
    groups: [
      {
        topics: [
          { partitions: { partitionIndex: number; committedOffset: bigint; metadata: string | null }[] },
        ]
      },
    ]
  }
  offsetCommitV8: unknown
}

export interface Fetched {
  readonly abortedTransactions?:
    | readonly { readonly producerId: bigint; readonly firstOffset: bigint }[]
    | null
  readonly records?: readonly RecordBatch[] | null
}

export interface RecordBatch {
  readonly firstOffset: bigint
  readonly lastOffsetDelta: number
  readonly partitionLeaderEpoch: number
  readonly crc: number
  readonly attributes: number
  readonly firstTimestamp: bigint
  readonly maxTimestamp: bigint
  readonly producerId: bigint
  readonly records: readonly StoredRecord[]
}

export interface StoredRecord {
  readonly offsetDelta: number
  readonly timestampDelta: bigint
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: readonly (readonly [Buffer, Buffer | null])[]
}

export interface NewRecord {
  readonly topic: string
  readonly partition: number
  readonly key: Buffer | null
  readonly value: Buffer | null
  readonly headers: ReadonlyMap<Buffer, Buffer | null>
}
