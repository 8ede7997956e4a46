/** The limits in docs/reference/tables.md: input at a limit works, and input past it gets a clear refusal. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { ALL_CALLERS } from '../../../src/index.ts'

type Hf = Awaited<ReturnType<typeof freshHoldfast>>['hf']

const Tree: z.ZodType = z.lazy(() => z.union([z.null(), z.object({ child: Tree })]))

function nested(levels: number): unknown {
  let value: unknown = null
  for (let level = 0; level < levels; level++) value = { child: value }
  return value
}

async function publishAndHandle(hf: Hf, value: unknown, format = {}): Promise<unknown> {
  const topic = hf.topic('trees', { events: { grown: Tree }, key: () => 'k', ...format })
  let handled: unknown
  const consumer = topic.consumer('c', { grown: (_tx, tree) => (handled = tree) })
  await topic.publish(hf, 'grown', value)
  await hf.worker([consumer]).drain()
  return handled
}

const CALLERS: Record<string, (hf: Hf, value: unknown) => Promise<unknown>> = {
  'an event': publishAndHandle,
  'an event with its own format': (hf, value) =>
    publishAndHandle(hf, value, {
      encode: ({ data }: { data: unknown }) => ({ value: JSON.stringify(data) }),
      decode: (record: { json(): unknown }) => ({ type: 'grown', data: record.json() }),
    }),
  async "a job's input and result"(hf, value) {
    const echo = hf.job('echo', (input) => input, { schema: Tree })
    const handle = await echo.start(hf, value)
    await hf.worker([echo]).drain()
    return handle.result()
  },
  'the result of once': (hf, value) => hf.once({ scope: ALL_CALLERS, idempotencyKey: 'k' }, () => value),
}

it.each(Object.entries(CALLERS))('%s can have 500 levels, and no more', async (_, call) => {
  await using db = await freshHoldfast('sqlite')
  for (const levels of [501, 100_000])
    await expect(call(db.hf, nested(levels))).rejects.toMatchObject({
      code: 'PAYLOAD_INVALID',
      message: expect.stringContaining('more than 500 levels'),
    })
  expect(JSON.stringify(await call(db.hf, nested(500)))).toBe(JSON.stringify(nested(500)))
})
