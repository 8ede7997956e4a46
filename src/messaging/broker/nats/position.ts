/**
 * Reads a group's position from its JetStream consumers.
 *
 * The server's `ack_floor` is not enough. Until a consumer's first acknowledgment it can be 0, wherever that
 * consumer has started. So the position is also read from the consumer's settings, which the server never
 * changes. The consumer's description stores the values that all partitions of the group share.
 */
import type { JetStreamManagerLike, NatsConsumerInfo, NatsStart, NatsStreamInfo } from './nats-client.ts'

/** The last message of the stream when a group with `from: 'latest'` first started. */
export interface GroupStart {
  readonly sequence: number
  /** RFC 3339, on the server's clock. */
  readonly time: string
}

export function groupStartAt({ state }: NatsStreamInfo): GroupStart | undefined {
  return state.last_seq > 0 ? { sequence: state.last_seq, time: state.last_ts } : undefined
}

export function describeGroup(start: GroupStart | undefined, mark: string | undefined): string {
  const ofStore = mark === undefined ? '' : ` of store ${mark}`
  return `Holdfast group${ofStore}${start === undefined ? '' : `, started after message ${start.sequence} of ${start.time}`}`
}

export function markOf({ config }: NatsConsumerInfo): string | undefined {
  return /^Holdfast group of store ([^\s,]+)/.exec(config?.description ?? '')?.[1]
}

/** Returns undefined if the group reads the whole stream. */
export function groupStartOf({ config }: NatsConsumerInfo): GroupStart | undefined {
  const [, sequence, time] = /started after message (\d+) of (\S+)$/.exec(config?.description ?? '') ?? []
  return time === undefined ? undefined : { sequence: Number(sequence), time }
}

/** Returns the last sequence number that the consumer has delivered or passed. */
export function reachOf({ config, delivered }: NatsConsumerInfo): number {
  return Math.max(delivered.stream_seq, (config?.opt_start_seq ?? 1) - 1)
}

/** Returns the position at which a consumer's replacement starts: the oldest unacknowledged message. */
export function resumeAfter({ config, ack_floor }: NatsConsumerInfo): NatsStart {
  if (ack_floor.stream_seq === 0 && config?.opt_start_time !== undefined)
    return { deliver_policy: 'by_start_time', opt_start_time: config.opt_start_time }
  const sequence = Math.max(ack_floor.stream_seq + 1, config?.opt_start_seq ?? 1)
  return { deliver_policy: 'by_start_sequence', opt_start_seq: sequence }
}

/** Returns the position at which a partition's first consumer starts to read. */
export function beginAfter(start: GroupStart | undefined): NatsStart {
  if (start === undefined) return { deliver_policy: 'all' }
  return { deliver_policy: 'by_start_sequence', opt_start_seq: start.sequence + 1 }
}

/**
 * Returns the start position after the stream has lost its latest messages. Sequence numbers are then reused,
 * so only the time distinguishes old messages from new ones.
 */
export function rewindTo(start: GroupStart | undefined): NatsStart {
  if (start === undefined) return { deliver_policy: 'all' }
  const [, seconds, fraction = ''] = /^(.*?)(?:\.(\d+))?Z$/.exec(start.time) ?? []
  // The server includes a message of exactly this time, so add a nanosecond.
  const nanos = Number(fraction.padEnd(9, '0')) + 1
  const whole = new Date(Date.parse(`${seconds}Z`) + Math.floor(nanos / 1e9) * 1_000)
    .toISOString()
    .slice(0, -5)
  return {
    deliver_policy: 'by_start_time',
    opt_start_time: `${whole}.${String(nanos % 1e9).padStart(9, '0')}Z`,
  }
}

/** The number of consumers that a page of the list shares with the page before it. */
const PAGE_OVERLAP = 32

/**
 * Returns the stream's consumers. For those that currently have no leader, a cluster reports only the names,
 * which are returned as `missing`.
 *
 * The server sorts the consumers by name, and pages them by their index. A deletion between two requests moves the later
 * consumers forward, which would hide one of them. A page therefore counts only if it repeats a name of an earlier page.
 */
export async function listConsumers({ consumers }: JetStreamManagerLike, stream: string) {
  const byName = new Map<string, NatsConsumerInfo | undefined>()
  for (let offset = 0; ;) {
    const lister = Object.assign(consumers.list(stream), { offset })
    const page = await lister.next()
    const names = [...page.map(({ name }) => name), ...(lister.pageInfo?.missing ?? [])]
    if (offset > 0 && !names.some((name) => byName.has(name))) {
      offset = Math.max(0, offset - PAGE_OVERLAP)
      continue
    }
    for (const [index, name] of names.entries()) byName.set(name, page[index])
    if (offset + names.length >= (lister.pageInfo?.total ?? 0) || names.length <= PAGE_OVERLAP) break
    offset += names.length - PAGE_OVERLAP
  }
  return {
    found: [...byName.values()].filter((info) => info !== undefined),
    missing: [...byName.keys()].filter((name) => byName.get(name) === undefined),
  }
}
