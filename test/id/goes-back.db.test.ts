import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { keepStore } from '#support/go-back'
import { hfOn } from '#support/on-store'
import { openStoreAt } from '#support/store-at'
import { freshStore, inThisRun, storeKinds } from '#support/stores'
import { createIdGenerator } from '../../src/api/ids.ts'
import { silentLog } from '../../src/core/diagnostics/log.ts'
import { multiplicative } from '../../src/id/multiplicative.ts'

const options = { instance: 1, permutation: multiplicative('public'), blockSize: 2, prefetch: false }

describe.each(inThisRun(storeKinds))('an id counter after %s is restored from a backup', (kind) => {
  it('is moved forward by a running generator, which repeats no id', async () => {
    await using opened = await freshStore(kind)
    const warn = vi.fn()
    const hf = hfOn(opened.store)
    await using ids = createIdGenerator(hf, { ...options, log: { ...silentLog, warn } })
    const made = [await ids.next()]
    const goBack = await keepStore(opened)
    for (let i = 0; i < 9; i++) made.push(await ids.next())
    await goBack()
    for (let i = 0; i < 5; i++) made.push(await ids.next())
    await using later = createIdGenerator(hf, options)
    for (let i = 0; i < 5; i++) made.push(await later.next())
    expect(new Set(made).size).toBe(20)
    expect(warn).toHaveBeenCalledOnce()
  })

  it('is not moved into the lost block of another generator', async () => {
    await using opened = await freshStore(kind)
    const hf = hfOn(opened.store)
    const goBack = await keepStore(opened)
    await using first = createIdGenerator(hf, { ...options, log: silentLog })
    await using second = createIdGenerator(hf, options)
    const made = [await first.next(), await second.next()]
    await goBack()
    for (const ids of [first, first, second]) made.push(await ids.next())
    expect(new Set(made).size).toBe(5)
  })

  it.each([0, 9])('repeats no id in a new process, with instance %i', async (instance) => {
    await using opened = await freshStore(kind)
    const inNewProcess = async (instance: number, atMs: number) => {
      await using process = openStoreAt(opened.at)
      vi.spyOn(process.store.clock, 'now').mockReturnValue(atMs)
      await using ids = createIdGenerator(hfOn(process.store), { instance })
      const issued = new BigUint64Array(10_000)
      await ids.fill(issued)
      return [...issued]
    }
    onTestFinished(() => void vi.restoreAllMocks())
    const startMs = Date.UTC(2030, 0)
    await inNewProcess(0, startMs)
    const goBack = await keepStore(opened)
    const lost = await inNewProcess(instance, startMs + 60_000)
    await goBack()
    const again = await inNewProcess(instance, startMs + 120_000)
    expect(new Set([...lost, ...again]).size).toBe(20_000)
  })
})
