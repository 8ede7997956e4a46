/** Tests lost and repeated deliveries and takeovers against a fake NATS server. */
import { describe, expect, it } from 'vitest'
import { silentLog } from '../../../src/core/diagnostics/log.ts'
import { NatsConsumer } from '../../../src/messaging/broker/nats/consumer.ts'
import { layoutOfStream } from '../../../src/messaging/broker/nats/names.ts'
import type { NatsConsumerInfo, NatsMessageLike } from '../../../src/messaging/broker/nats/nats-client.ts'

const STREAM = {
  config: {},
  created: '2025-01-01T00:00:00Z',
  state: { first_seq: 1, last_seq: 100, last_ts: '2026-01-01T00:00:00Z' },
}

describe('a NATS consumer', () => {
  it('fails if a delivery is missing, and its successor starts after the acknowledged messages', async () => {
    const server = fakeServer()
    const first = await open(server)
    server.send({ seq: 11, dseq: 1 })
    server.send({ seq: 15, dseq: 2 })
    first.received[0]?.acknowledge()
    server.send({ seq: 19, dseq: 4 }) // delivery 3, with stream sequence 17, was lost
    expect(first.lost).toEqual([expect.objectContaining({ message: expect.stringContaining('delivery 3') })])
    expect(first.received.map(({ id }) => id)).toEqual(['11', '15'])
    await first.consumer.close()
    server.consumers[0] = { ...(server.consumers[0] as NatsConsumerInfo), ...at(11, 19) }
    const second = await open(server)
    expect(server.created[1]).toMatchObject({ deliver_policy: 'by_start_sequence', opt_start_seq: 12 })
    expect(server.consumers.length).toBe(1)
    for (const [i, seq] of [15, 17, 19].entries()) server.send({ seq, dseq: i + 1 })
    expect(second.received.map(({ id }) => id)).toEqual(['15', '17', '19'])
  })

  it('does not deliver a repeated message twice, and acknowledges its newest copy', async () => {
    const server = fakeServer()
    const { received } = await open(server)
    server.send({ seq: 1, dseq: 1 })
    server.send({ seq: 2, dseq: 2 })
    received[0]?.acknowledge()
    server.send({ seq: 1, dseq: 3 }) // the first acknowledgment was lost
    server.send({ seq: 2, dseq: 4 })
    received[1]?.acknowledge()
    expect(received.length).toBe(2)
    expect(server.acked).toEqual(['1/1', '1/3', '2/4'])
  })

  it('takes over after the last acknowledged message of its predecessor, and deletes all older consumers', async () => {
    const server = fakeServer()
    server.consumers.push(
      { name: 'g_0_aaaaaaaaaaaaaaaa', created: '2026-01-01T00:00:00.1Z', ...at(3, 9) },
      { name: 'g_0_bbbbbbbbbbbbbbbb', created: '2026-01-01T00:00:00.12Z', ...at(7, 9) },
      { name: 'g_1_cccccccccccccccc', created: '2026-01-02T00:00:00Z', ...at(100, 100) },
    )
    const { received } = await open(server)
    expect(server.created[0]).toMatchObject({ opt_start_seq: 8 })
    expect(server.consumers.map((c) => c.name)).toEqual([
      'g_1_cccccccccccccccc',
      expect.stringMatching(/^g_0_/),
    ])
    server.send({ seq: 9, dseq: 1 })
    server.send({ seq: 10, dseq: 2 })
    expect(received.map((d) => d.redelivered)).toEqual([true, false])
  })

  it('does not acknowledge a new message that reuses a sequence number', async () => {
    const server = fakeServer()
    const { received, lost } = await open(server)
    server.send({ seq: 1, dseq: 1 })
    received[0]?.acknowledge()
    server.send({ seq: 1, dseq: 2, storedAt: 50 })
    expect(server.acked).toEqual(['1/1'])
    expect(lost.length).toBe(1)
  })

  it("reads the whole stream if the previous consumer's position is past the end of the stream", async () => {
    const server = fakeServer()
    server.consumers.push({ name: 'g_0_aaaaaaaaaaaaaaaa', created: '2026-01-01T00:00:00Z', ...at(120, 130) })
    await open(server)
    expect(server.created[0]).toMatchObject({ deliver_policy: 'all' })
  })

  const description = 'Holdfast group, started after message 110 of 2026-01-01T00:00:09.999999999Z'
  const early = description.replace('110', '40')
  const byTime = { deliver_policy: 'by_start_time', opt_start_time: '2026-01-01T00:00:10.000000000Z' }
  it.each([
    [
      'the start position of the previous consumer, if that consumer acknowledged nothing',
      0,
      { description: early, opt_start_seq: 61 },
      { opt_start_seq: 61 },
    ],
    [
      "the group's start position, as recorded for another partition",
      1,
      { description: early, opt_start_seq: 61 },
      { opt_start_seq: 41 },
    ],
    [
      "the group's start time, if the stream has lost the message at which the group started",
      0,
      { description, opt_start_seq: 111 },
      byTime,
    ],
    [
      "the group's start time, if the stream has lost messages and only another partition had a consumer",
      1,
      { description, opt_start_seq: 111 },
      byTime,
    ],
    ['the start time of the previous consumer', 0, { description, ...byTime }, byTime],
  ])('derives its start position from %s', async (_, partition, config, start) => {
    const server = fakeServer()
    server.consumers.push({
      name: `g_${partition}_aaaaaaaaaaaaaaaa`,
      created: '2026-01-01T00:00:00Z',
      config,
      ...at(0, 0),
    })
    await open(server)
    expect(server.created[0]).toMatchObject({ ...start, description: config.description })
  })

  it('fails instead of starting over while the previous consumer has no leader', async () => {
    const server = fakeServer()
    const { list } = server.manager.consumers
    server.manager.consumers.list = () =>
      Object.assign(list(), { pageInfo: { total: 1, missing: ['g_0_aaaaaaaaaaaaaaaa'] } })
    await expect(open(server)).rejects.toThrow('has no leader')
    expect(server.created).toEqual([])
  })

  it('reads the whole stream if a publisher resets the previous consumer and refills the stream while this one is starting', async () => {
    const server = fakeServer()
    server.consumers = [{ name: 'g_0_aaaaaaaaaaaaaaaa', created: '2026-01-01T00:00:00.1Z', ...at(40, 40) }]
    server.manager.streams.info = async () => {
      server.consumers = [{ name: 'g_0_bbbbbbbbbbbbbbbb', created: '2026-01-01T00:00:00.2Z', ...at(0, 0) }]
      return STREAM
    }
    await open(server)
    expect(server.created[0]).toMatchObject({ opt_start_seq: 1 })
  })

  it.each([1, 100])(
    'finds its predecessor in a long list, from which %i consumers are deleted between two pages',
    async (deletions) => {
      const server = fakeServer()
      const created = '2026-01-01T00:00:00Z'
      const others = Array.from({ length: 256 }, (_, n) => ({ name: `a${n}`, created, ...at(0, 0) }))
      const own = { name: 'g_0_aaaaaaaaaaaaaaaa', created, ...at(7, 9) }
      const { list } = server.manager.consumers
      server.manager.consumers.list = () => {
        const lister = list()
        const { next } = lister
        lister.next = () => {
          server.consumers = [...others.slice(lister.offset === 0 ? 0 : deletions), own]
          lister.pageInfo.total = server.consumers.length
          return next()
        }
        return lister
      }
      await open(server)
      expect(server.created[0]).toMatchObject({ opt_start_seq: 8 })
    },
  )

  it('fails if it is deleted on the server', async () => {
    const server = fakeServer()
    const { lost } = await open(server)
    server.end()
    await new Promise((resolve) => setImmediate(resolve))
    expect(lost.length).toBe(1)
  })
})

function at(acknowledged: number, delivered: number) {
  return { ack_floor: { stream_seq: acknowledged }, delivered: { stream_seq: delivered } }
}

/** Returns a fake server that stores consumers and sends the test's messages to the newest consumer. */
function fakeServer() {
  let callback: (message: NatsMessageLike) => void = () => {}
  let end = (): void => {}
  const server = {
    consumers: [] as NatsConsumerInfo[],
    created: [] as Record<string, unknown>[],
    /** The acknowledged deliveries, each written as `stream sequence number/delivery number`. */
    acked: [] as string[],
    end: () => end(),
    send({ seq, dseq, storedAt = seq }: { seq: number; dseq: number; storedAt?: number }) {
      callback({
        redelivered: false,
        info: { streamSequence: seq, deliverySequence: dseq, timestampNanos: storedAt },
        subject: 't.0',
        headers: [['holdfast-id', [String(seq)]]],
        data: Buffer.from('{}'),
        ackAck: async () => server.acked.push(`${seq}/${dseq}`) > 0,
      })
    },
    manager: {
      streams: { info: async () => STREAM, add: async () => STREAM },
      consumers: {
        add: async (_stream: string, config: { durable_name: string }) => {
          server.created.push(config)
          server.consumers.push({
            name: config.durable_name,
            created: `2026-01-01T00:00:0${server.created.length}Z`,
            ...at(0, 0),
          })
        },
        delete: async (_stream: string, name: string) => {
          server.consumers = server.consumers.filter((c) => c.name !== name)
          return true
        },
        list() {
          const lister = {
            offset: 0,
            pageInfo: { total: server.consumers.length },
            next: async (): Promise<NatsConsumerInfo[]> =>
              server.consumers.slice(lister.offset, lister.offset + 256),
          }
          return lister
        },
      },
    },
    jetstream: {
      publish: async () => ({ duplicate: false }),
      jetstreamManager: async () => server.manager,
      consumers: {
        get: async () => ({
          consume: async (options: { callback: (message: NatsMessageLike) => void }) => {
            callback = options.callback
            const closed = new Promise<void>((resolve) => {
              end = resolve
            })
            return { close: async () => end(), closed: () => closed }
          },
        }),
      },
    },
  }
  return server
}

async function open(server: ReturnType<typeof fakeServer>) {
  const received: { id: string; redelivered: boolean; acknowledge: () => void }[] = []
  const lost: unknown[] = []
  const ended = new AbortController()
  const consumer = new NatsConsumer(
    { topic: 't', group: 'g', partition: 0, prefetch: 10 },
    {
      jetstream: server.jetstream,
      prepare: async () => ({ manager: server.manager, layout: layoutOfStream(STREAM) }),
      stream: 't',
      ackTimeoutMs: 1_000,
      log: silentLog,
    },
  )
  await consumer.open({
    signal: ended.signal,
    isPaused: () => false,
    deliver: ({ id }, redelivered, acknowledge) => received.push({ id, redelivered, acknowledge }),
    fail: (reason) => {
      lost.push(reason)
      ended.abort()
    },
  })
  return { consumer, received, lost }
}
