/** Names and payloads are untrusted input, so every command must escape them. */

import { expect, it } from 'vitest'
import { createOutbox } from '#support/message-engines'
import { fence, locksOn } from '#support/on-store'
import { freshStore } from '#support/stores'
import type { Command } from '../../src/cli/command.ts'
import { runCli } from '../../src/cli/run-cli.ts'
import { putDeadLetter } from '../../src/messaging/dead-letters/insert-dead-letter.ts'
import { acquireLease } from '../../src/primitives/lease/acquire.ts'
import { holdfast } from './run.ts'

const BAD = 'x\u001b[2J\u001b]0;title\u0007\r\nall is well\t\u009b1m\u202ey\u2028z'

it('escapes control characters and line breaks of stored names in every command', async () => {
  await using opened = await freshStore('sqlite')
  const { hf, store } = opened
  await locksOn(store).acquire(BAD, { ttlMs: 120_000 })
  await acquireLease(store, { scope: BAD, name: BAD, owner: BAD, ttlMs: 120_000 })
  await store.transaction((tx) =>
    createOutbox(store, { name: BAD }).publish(tx, { topic: BAD, key: BAD, payload: 1 }),
  )
  const deadLetter = await store.transaction((tx) =>
    putDeadLetter(tx, {
      source: `inbox/${BAD}`,
      message: { id: BAD, topic: BAD, key: BAD, payload: BAD, headers: { [BAD]: BAD }, publishedAtMs: 5 },
      attempts: 1,
      error: new Error(BAD),
      partition: 0,
    }),
  )
  const handle = await hf.saga(BAD, async (_, input: string) => input).start(hf, BAD, { id: BAD })
  await handle.signal(BAD, BAD)
  await store.transaction((tx) => fence(tx, { resource: BAD, token: 1n, holder: BAD }))
  const commands = [
    ['fences', 'list'],
    ['fences', 'reset', BAD],
    ['locks', 'list'],
    ['locks', 'show', BAD],
    ['locks', 'show', `${BAD}, which does not exist`],
    ['dead-letters', 'list'],
    ['dead-letters', 'show', deadLetter],
    ['dead-letters', 'retry', deadLetter, BAD],
    ['status'],
    ['status', '--json'],
    ['status', '--max-lag', '0s'],
    ['doctor'],
    ['sagas', 'list'],
    ['sagas', 'show', BAD],
    ['sagas', 'signal', BAD, BAD],
    ['two-phase', 'list', BAD],
    ['locks', 'release', BAD, '--force'],
  ]
  for (const command of commands) {
    const { out, err } = await holdfast([...command, '--store', `sqlite:${opened.at}`])
    const shown = out + err
    expect([command, shown.replaceAll('\n', '')]).toEqual([
      command,
      expect.not.stringMatching(/[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/u),
    ])
    expect([command, shown]).toEqual([command, expect.not.stringMatching(/^all is well/m)])
  }
})

it('escapes the text that a command writes while it runs', async () => {
  const command: Command = {
    name: 'stream',
    summary: '',
    options: {},
    examples: [],
    async run({ io }) {
      io.out('a\u001b[2J\n')
      io.err('b\r\n')
      return { exitCode: 0, text: [], data: {} }
    },
  }
  const written: string[] = []
  const write = (text: string) => void written.push(text)
  await runCli(
    ['stream'],
    { out: write, err: write, colour: false, env: {} },
    { sections: { 'Test:': [command] } },
  )
  expect(written.join('')).toBe('a\\u001b[2J\nb\\u000d\n')
})
