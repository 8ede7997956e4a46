import { fence } from 'holdfast/lock'
import { describe, expect, it } from 'vitest'
import { fencingHeader } from '../../../src/primitives/fence/http.ts'
import { hf, tx } from '../../system/arguments/stubs.ts'

const lock = { mode: 'exclusive', name: 'invoice:42', token: 7n, holder: 'host:1/3' } as const

const GUARDS = {
  fence: (given: unknown) => fence(hf, tx, given as never),
  fencingHeader: async (given: unknown) => fencingHeader(given as never),
}

describe.each(Object.entries(GUARDS))('%s', (_name, show) => {
  it.each([
    [{ ...lock, mode: 'shared' }],
    [{ ...lock, mode: 'semaphore' }],
    [{ ...lock, token: -1n }],
    [{ ...lock, token: 2n ** 63n }],
    [{ ...lock, token: 7 }],
    [{ ...lock, holder: '' }],
    [{ ...lock, name: 'a\0b' }],
    [undefined],
    [null],
  ])('rejects an invalid or non-exclusive lock: case %#', async (given) => {
    await expect(show(given)).rejects.toMatchObject({ code: 'CONFIG_INVALID', outcome: 'not-applied' })
  })
})

it('fencingHeader encodes an exclusive lock', () => {
  expect(fencingHeader(lock)['Fencing-Token']).toBe('7; name="invoice%3A42"; holder="host%3A1%2F3"')
})
