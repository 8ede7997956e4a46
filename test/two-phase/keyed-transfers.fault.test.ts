/** Three processes send the same transfers, in both directions. No worker runs the recovery meanwhile. */
import { createTwoPhase } from 'holdfast/two-phase'
import { expect, it } from 'vitest'
import { startFixture } from '#support/process'
import { openBank } from './banks.ts'
import type { TellerPlan } from './teller-process.ts'

type Entry = { amount: number; receipt: string }

const range = (from: number, length: number) => Array.from({ length }, (_, index) => from + index)

it('moves money once per key, despite deadlocks, repeated requests and kills', async () => {
  const [eu, us] = [await openBank(), await openBank()]
  for (const bank of [eu, us]) await bank.query('create table entry (amount integer, receipt text)')
  const answers: Entry[] = []
  async function run(amounts: number[], killAt?: string): Promise<void> {
    const plan: TellerPlan = { eu: eu.url, us: us.url, amounts, killAt }
    const teller = startFixture<Entry>(new URL('teller-process.ts', import.meta.url), {
      args: [JSON.stringify(plan)],
    })
    expect(await teller.exited, teller.stderr()).toMatchObject(killAt ? { signal: 'SIGKILL' } : { code: 0 })
    answers.push(...teller.lines)
  }
  const all = range(1, 80)
  const kills = ['worked', 'prepared', 'decided', 'committed']
  for (const [round, point] of kills.entries()) {
    // The killed process has new keys. The two others repeat those of the earlier rounds.
    const earlier = all.slice(0, 20 * round)
    await Promise.all([
      run(range(20 * round + 1, 20), `two-phase.${point}`),
      run(earlier.slice(-20)),
      run(earlier.toReversed()),
    ])
  }
  await Promise.all([run(all), run(all.toReversed())])
  await createTwoPhase(eu.hf, { eu: eu.hf, us: us.hf }).recover({ inDoubtTimeoutMs: 0 })

  const entries = await eu.query<Entry>('select * from entry order by amount')
  expect(entries.map(({ amount }) => amount)).toEqual(all)
  expect(await us.query('select * from entry order by amount')).toEqual(entries)
  expect(answers).toEqual(answers.map(({ amount }) => entries[amount - 1]))
  const total = 'select sum(balance)::integer as total from account'
  expect([await eu.query(total), await us.query(total)]).toEqual([[{ total: 260 }], [{ total: 340 }]])
  expect(await us.query('select from pg_prepared_xacts where database = current_database()')).toEqual([])
})
