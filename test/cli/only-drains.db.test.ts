import { createAdmin } from 'holdfast/admin'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { freshHoldfast } from '#support/fresh-holdfast'
import { storeKinds } from '#support/stores'
import { holdfast } from './run.ts'

it.each(storeKinds)(
  'warns about a missing worker in a drain-only deployment only when a drain is overdue, on %s',
  async (kind) => {
    await using fresh = await freshHoldfast(kind)
    const { hf, url, query } = fresh
    const job = hf.saga('job', async () => {})
    const orders = hf.topic('orders', { events: { paid: z.string() }, key: (id) => id })
    const worker = hf.worker([job, orders.consumer('kitchen', { paid() {} })])
    const publish = () => hf.transaction((tx) => orders.publish(tx, 'paid', 'soup'))
    async function drainAndOrder(): Promise<void> {
      expect(await worker.drain()).toBe(true)
      await job.start(hf, undefined)
      await publish()
      await hf.worker([]).drain()
      await publish()
    }
    async function warningsAfter(minutes: number): Promise<string[]> {
      const lease = `${kind === 'postgres' ? 'holdfast.' : ''}holdfast_lease`
      await query(`update ${lease} set until_ms = until_ms - ${minutes * 60_000} where scope = 'drained'`)
      const { warnings, usesReplicas, usesTwoPhase } = await createAdmin(hf).overview()
      const { out } = await holdfast(['status', '--store', url])
      expect([usesReplicas, usesTwoPhase]).toEqual([false, false])
      expect(out.includes('WARNING')).toBe(warnings.length > 0)
      expect(out).not.toMatch(/relay|partition|runner/)
      return warnings.map((warning) => warning.kind).sort()
    }

    await drainAndOrder()
    expect(await warningsAfter(5)).toEqual([])
    expect(await warningsAfter(25)).toEqual(['group', 'outbox', 'work'])
    await drainAndOrder()
    expect(await warningsAfter(45)).toEqual([])
    await hf.saga('forgotten', async () => {}).start(hf, undefined)
    expect(await warningsAfter(0)).toEqual(['work'])
  },
)
