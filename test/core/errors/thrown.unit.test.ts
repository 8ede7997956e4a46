import { expect, it } from 'vitest'
import { errorText } from '../../../src/core/errors/error-text.ts'
import { toInspectable } from '../../../src/core/errors/thrown.ts'

const fail = (): never => {
  throw new Error('access denied')
}
const trap = { get: fail, getPrototypeOf: fail, ownKeys: fail, getOwnPropertyDescriptor: fail, has: fail }
const hidden = (name: string) => Object.defineProperty(new Error('a'), name, { get: fail })

it.each<[string, unknown]>([
  ['a Proxy that throws', new Proxy({}, trap)],
  ['an error behind a Proxy that throws', new Proxy(new Error('a'), trap)],
  ['an error whose message getter throws', hidden('message')],
  ['an error whose code getter throws', hidden('code')],
  ['an error whose name is a symbol', Object.assign(new Error('a'), { name: Symbol('a') })],
  [
    'an error with an unreadable cause',
    new Error('a', { cause: new Error('b', { cause: hidden('message') }) }),
  ],
  [
    'an error with an unreadable driverError',
    Object.assign(new Error('a'), { driverError: new Proxy({}, trap) }),
  ],
  ['an object whose toString throws', { toString: fail }],
  ['an object without a prototype', Object.create(null)],
  ['a function whose toString throws', Object.assign(() => {}, { toString: fail })],
])('toInspectable returns a substitute error for %s', (_, thrown) => {
  expect(toInspectable(thrown)).toBeInstanceOf(Error)
  expect(toInspectable(thrown) === thrown).toBe(false) // `not.toBe` would inspect the value and throw
  expect(errorText(thrown)).toMatch(/^the thrown value cannot be inspected/)
})

it('toInspectable returns a thrown value unchanged if it can be inspected safely', () => {
  const circular = new Error('a')
  circular.cause = circular
  for (const thrown of [circular, undefined, null, 1n, Symbol('s'), 'text', { code: 'A' }, () => 1])
    expect(toInspectable(thrown)).toBe(thrown)
  expect(errorText(circular)).toBe('a')
  expect(errorText('text')).toBe('text')
  expect(errorText(undefined)).toBe('undefined')
})
