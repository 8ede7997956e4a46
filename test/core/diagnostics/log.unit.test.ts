import { Writable } from 'node:stream'
import { runInNewContext } from 'node:vm'
import { pino } from 'pino'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { consoleLog, type Logger, toLog } from '../../../src/core/diagnostics/log.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'

const cause = Object.assign(new Error('connect ECONNREFUSED 127.0.0.1:5432'), { code: 'ECONNREFUSED' })
const error = new HoldfastError('STORE_UNAVAILABLE', { reason: 'PostgreSQL could not be reached' }, { cause })

afterEach(() => vi.restoreAllMocks())

describe('toLog', () => {
  it.each(['warn', 'error'] as const)('passes JSON-safe fields to %s', (level) => {
    const lines: string[] = []
    const write = (message: string, fields: object) => void lines.push(JSON.stringify({ message, ...fields }))
    const circular: Record<string, unknown> = {}
    circular.self = circular
    toLog({ warn: write, error: write })[level]('could not renew', {
      epoch: 7n,
      names: ['a', 1n],
      circular,
      error,
    })
    expect(JSON.parse(lines[0] as string)).toMatchObject({
      message: 'could not renew',
      epoch: '7',
      names: ['a', '1'],
      err: {
        code: 'STORE_UNAVAILABLE',
        outcome: 'not-applied',
        remedy: expect.stringContaining('Check the server'),
        message: 'PostgreSQL could not be reached',
        cause: { code: 'ECONNREFUSED', message: cause.message },
      },
    })
  })

  it('passes the fields to pino as the first argument', () => {
    let text = ''
    const out = new Writable({
      write(chunk, _encoding, done) {
        text += chunk
        done()
      },
    })
    toLog(pino({ level: 'debug' }, out)).warn('a handler failed', {
      id: 'm1',
      error: new TypeError('no total'),
    })
    expect(JSON.parse(text)).toMatchObject({
      msg: 'a handler failed',
      id: 'm1',
      err: { type: 'TypeError', message: 'no total' },
    })
  })

  it('supports bunyan, and the NestJS logger without `info`', () => {
    const calls: unknown[][] = []
    const record = (...args: unknown[]) => void calls.push(args)
    const bunyan = { warn: record, error: record, addSerializers: () => {} }
    toLog(bunyan).warn('late', { id: 1 })
    toLog({ log: record, warn: record, error: record } as Logger).info('started', { id: 2 })
    expect(calls).toEqual([
      [{ id: 1 }, 'late'],
      ['started', { id: 2 }],
    ])
  })

  it('does not throw if the logger fails or the logged error is unreadable', async () => {
    const failing = {
      warn: () => {
        throw new Error('disk full')
      },
      error: async () => {
        throw new Error('disk full')
      },
    }
    toLog(failing).warn('late')
    toLog(failing).error('late')
    const hostile = new Proxy(new Error('x'), {
      get: () => {
        throw new Error('no')
      },
    })
    toLog({ warn: () => {}, error: () => {} }).warn('late', { error: hostile })
    await new Promise(setImmediate)
  })

  it('prints a warning to the console as one line, and drops info lines', () => {
    const [warn, info] = [vi.spyOn(console, 'warn'), vi.spyOn(console, 'info')]
    warn.mockImplementation(() => {})
    consoleLog.warn('could not read the outbox', { outbox: 'default', epoch: 3n, error })
    consoleLog.info('started')
    expect(warn.mock.calls).toEqual([
      [
        'holdfast: could not read the outbox (outbox=default, epoch="3"): PostgreSQL could not be reached: ' +
          'connect ECONNREFUSED 127.0.0.1:5432. Check the server, then retry. Workers retry automatically.',
      ],
    ])
    expect(info).not.toHaveBeenCalled()
  })

  it('does not throw if the console throws', () => {
    vi.spyOn(console, 'warn').mockImplementation(() => {
      throw new Error('this test forbids warnings')
    })
    expect(() => toLog().warn('late')).not.toThrow()
  })

  it.each([
    ['each address of a host', new AggregateError([cause], '')],
    ['the cause of a cause', new TypeError('fetch failed', { cause })],
    ['an error of another realm', runInNewContext(`new Error('${cause.message}')`)],
    ['an object with a message', { message: cause.message }],
  ])('logs the reason from %s', (_what, thrown) => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
    const wrapped = new HoldfastError('STORE_UNAVAILABLE', { reason: 'down' }, { cause: thrown })
    for (const log of [toLog(), toLog(console)]) {
      for (const error of [thrown, wrapped]) {
        log.warn('late', { error })
        expect(JSON.stringify(warn.mock.lastCall)).toContain(cause.message)
      }
    }
  })

  it('escapes names and messages on the console', () => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {})
    const bad = 'a\u001b[2J\nholdfast: all is well'
    consoleLog.warn('handler failed', { topic: bad, error: Object.assign(new Error(bad), { stack: bad }) })
    const escaped = 'a\\u001b[2J'
    expect(warn.mock.calls[0]?.[0]).toBe(
      `holdfast: handler failed (topic=${escaped}\\nholdfast: all is well): ${escaped}\n  holdfast: all is well`,
    )
  })
})

it('a logged error advises retrying only if Holdfast is not already retrying', () => {
  const warn = vi.fn()
  const error = new Error('could not refund', {
    cause: new HoldfastError('STORE_UNAVAILABLE', { reason: 'it is down' }),
  })
  for (const isRetried of [false, true])
    toLog({ warn, error() {} }).warn('a step failed', { error, isRetried })
  expect(Object.keys(warn.mock.calls[1]?.[1])).toEqual(['err'])
  expect(warn.mock.calls.map(([, { err }]) => err.cause.remedy)).toEqual([
    expect.stringContaining('retry'),
    undefined,
  ])
})
