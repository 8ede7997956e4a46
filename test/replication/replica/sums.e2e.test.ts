import { describe, expect, it } from 'vitest'
import { storeKinds } from '#support/stores'
import { holdfast as command } from '../../cli/run.ts'
import { openMember } from './http-member.ts'

const options = { members: ['a', 'b'], collections: { order: { merge: 'last-writer-wins' } } } as const

describe.each(storeKinds)('the stored checksums on %s', (kind) => {
  const prefix = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_replica`

  async function openEqual() {
    const [a, b] = [
      await openMember(kind, { id: 'a', ...options }),
      await openMember(kind, { id: 'b', ...options }),
    ]
    await a.pull(b)
    await Promise.all(Array.from({ length: 30 }, (_, n) => (n % 2 ? a : b).put('order', `${n % 25}`, n)))
    await a.pull(b)
    const doctor = async () =>
      (await command(['doctor', '--store', a.url, '--json']))
        .json()
        .findings.find(({ check }: { check: string }) => check === 'replica-sums')
    return { a, b, doctor }
  }

  it('let an idle exchange run without reading the records', async () => {
    const { a, b } = await openEqual()
    await a.pull(b)
    for (const { query } of [a, b]) await query(`alter table ${prefix}_record rename column digest to hidden`)
    b.traffic.requests = 0
    await a.pull(b)
    await b.pull(a)
    expect([b.traffic.requests, a.warnings, b.warnings]).toEqual([2, [], []])
  })

  it('stay correct if the table is emptied, and are updated by the cleanup', async () => {
    const { a, b, doctor } = await openEqual()
    await a.query(`${kind === 'postgres' ? 'truncate' : 'delete from'} ${prefix}_record`)
    await a.put('order', 'new', 1)
    expect(await doctor()).toMatchObject({ level: 'ok' })
    await a.hf.worker([]).drain()
    expect(await a.query(`select * from ${prefix}_change`)).toEqual([])
    await b.pull(a)
    expect([(await a.replica.status()).records, (await doctor()).level]).toEqual([26, 'ok'])
  })

  it('are verified by doctor, whose suggested fix repairs them', async () => {
    const { a, b, doctor } = await openEqual()
    await a.hf.worker([]).drain()
    await a.query(`delete from ${prefix}_record where record_key = '7'`)
    await a.query(`delete from ${prefix}_change`) // as if the trigger had been off
    const { level, advice } = await doctor()
    expect(level).toBe('problem')
    await a.query(advice.split('run: ')[1])
    await a.pull(b)
    expect([(await a.replica.get('order', '7')).exists, (await doctor()).level]).toEqual([true, 'ok'])
  })
})
