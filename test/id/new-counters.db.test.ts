/** A new counter does not know which ids an earlier one with the same key has issued. */
import { writeFileSync } from 'node:fs'
import { createIdGenerator, feistel, fileCounter, type IdGenerator } from 'holdfast/id'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { tempFolder } from '#support/files'
import { freshHoldfast } from '#support/fresh-holdfast'
import { inThisRun, storeKinds } from '#support/stores'

const permutation = feistel({ key: 0x5deece66d1234567n })

async function issue(generator: IdGenerator): Promise<bigint[]> {
  await using ids = generator
  const issued = new BigUint64Array(100)
  await ids.fill(issued)
  return [...issued]
}

describe.each(inThisRun(storeKinds))("a new counter on %s with the application's key", (kind) => {
  it.each([
    ['a clock', Date.UTC(2030, 0)],
    ['no clock', 0],
  ])('repeats no id of another name or an earlier database, on a machine with %s', async (_, startMs) => {
    const [first, second] = [await freshHoldfast(kind), await freshHoldfast(kind)]
    onTestFinished(async () => {
      vi.restoreAllMocks()
      for (const database of [first, second]) await database[Symbol.asyncDispose]()
    })
    const issued: bigint[] = []
    for (const [minute, { hf }, name] of [
      [0, first, 'ids'],
      [1, first, 'renamed'],
      [2, second, 'ids'],
    ] as const) {
      vi.spyOn(Date, 'now').mockReturnValue(startMs + minute * 60_000)
      issued.push(...(await issue(createIdGenerator(hf, { permutation, counter: { name } }))))
    }
    expect(new Set(issued).size).toBe(300)
  })
})

describe.skipIf(process.platform === 'win32')(
  'a state file (not on Windows, which lacks its Unix socket)',
  () => {
    const open = (path: string) => createIdGenerator(fileCounter(path), { instance: 7, permutation })

    it('repeats no id of another file if it is missing or empty', async () => {
      using folder = tempFolder('new-counters')
      for (const name of ['empty', 'also empty']) writeFileSync(folder.file(name), '')
      const issued: bigint[] = []
      for (const name of ['missing', 'also missing', 'empty', 'also empty'])
        issued.push(...(await issue(open(folder.file(name)))))
      expect(new Set(issued).size).toBe(400)
    })

    it.each([0n, 4096n])('continues at %i if it holds that number', async (sequence) => {
      using folder = tempFolder('new-counters')
      writeFileSync(folder.file('ids.state'), String(sequence))
      await using ids = open(folder.file('ids.state'))
      expect(ids.decode(await ids.next())).toEqual({ instance: 7, sequence })
    })
  },
)
