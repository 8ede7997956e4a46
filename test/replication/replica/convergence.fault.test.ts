/** @module-tag slow */
import { describe, expect, it } from 'vitest'
import { SEED } from '#support/random/cases'
import type { StoreKind } from '#support/stores'
import { runCampaign } from './campaign.ts'
import { runMembershipCampaign } from './membership-campaign.ts'
import { MEMBERS, openSite, type Site } from './world.ts'

const operations = Number(process.env.HOLDFAST_REPLICA_OPERATIONS ?? 3_000)

async function withSites<T>(
  kinds: readonly StoreKind[],
  work: (sites: readonly Site[]) => Promise<T>,
): Promise<T> {
  const [a, b, c] = MEMBERS
  await using berlin = await openSite(a, kinds[0])
  await using oslo = await openSite(b, kinds[1])
  await using paris = await openSite(c, kinds[2])
  return await work([berlin, oslo, paris])
}

describe(`three replicas with network partitions and delayed, duplicated and reordered messages (HOLDFAST_TEST_SEED=${SEED})`, () => {
  it(`agree with the model after ${operations} operations`, { timeout: 600_000 }, async () => {
    const report = await withSites(['sqlite', 'sqlite', 'sqlite'], (sites) =>
      runCampaign(sites, { seed: SEED, operations }),
    )
    expect(report.findings).toEqual([])
    expect(report.writes).toBeGreaterThan(operations / 2)
    expect(report.conflicts).toBeGreaterThan(0)
  })

  it('converge through pulls if messages are lost, on a mix of SQLite and PostgreSQL', async () => {
    const report = await withSites(['sqlite', 'postgres', 'postgres'], (sites) =>
      runCampaign(sites, { seed: SEED, operations: 600, lose: 0.2 }),
    )
    expect(report.findings).toEqual([])
  })
})

it(`replicas agree with the model while members pull, confirm, prune, join and fail permanently (HOLDFAST_TEST_SEED=${SEED})`, async () => {
  const report = await runMembershipCampaign({ seed: SEED, operations: Math.ceil(operations / 3) })
  expect(report.findings).toEqual([])
  for (const [name, count] of Object.entries(report.counts)) expect(count, name).toBeGreaterThan(0)
})

/** The encoded record state in a change message. */
type State = { context: [string, number][]; alive: unknown[] }

const BROKEN: readonly { readonly name: string; readonly corrupt: (state: State) => State }[] = [
  { name: 'keeps one sibling of several', corrupt: (state) => ({ ...state, alive: state.alive.slice(-1) }) },
  {
    name: 'drops context entries, so that replaced versions return',
    corrupt: ({ context, alive }) => ({
      context: context.filter(([replica]) => alive.some((dot) => (dot as [string])[0] === replica)),
      alive,
    }),
  },
  {
    name: 'claims writes that it has not seen',
    corrupt: ({ context, alive }) => ({
      context: context.map(([replica, count]) => [replica, count + 1]),
      alive,
    }),
  },
]

describe('the model detects a broken merge that', () => {
  it.each(BROKEN)('$name', async ({ corrupt }) => {
    const report = await withSites(['sqlite', 'sqlite', 'sqlite'], (sites) =>
      runCampaign(sites, {
        seed: 7,
        operations: 1_500,
        receive: (site, payload) => {
          const change = payload as { state: State }
          return site.receive({ ...change, state: corrupt(change.state) })
        },
      }),
    )
    expect(report.findings).not.toEqual([])
  })
})
