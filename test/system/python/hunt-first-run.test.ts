/**
 * Runs `holdfast hunt` on the fixtures and habits of ordinary test suites in Python.
 * @module-tag slow
 */
import { expect, it } from 'vitest'
import { QUICK, shop } from '../../../devtools/test/cli/hunt/shops.ts'
import { python } from './python.ts'

const PYTEST = [...QUICK, '--fresh', '--', python, '-m', 'pytest']

it.each(['create_savepoint', 'bound session', 'flush', 'psycopg', 'plain', 'autocommit'])(
  'sees through the fixture %s',
  async (FIXTURE) => {
    const { run } = await shop()
    const broken = await run([...PYTEST, 'rollback_fixtures.py'], { FIXTURE })
    expect(broken.out, broken.all).toContain('balance is 70 instead of 40')
    expect(broken.out).toContain('with_for_update(key_share=True)')
    expect(broken.out).not.toContain('lockRows')
    const repaired = await run([...PYTEST, 'rollback_fixtures.py'], { FIXTURE, FIXED: '1' })
    expect(repaired.code, repaired.all).toBe(0)
  },
)

it('repeats only the needed test under pytest-xdist', async () => {
  const { code, all } = await (await shop()).run([...PYTEST, '-n2', 'rollback_fixtures.py'], {
    FIXTURE: 'psycopg',
  })
  expect(code, all).toBe(1)
  expect(all).not.toContain('running the tests again')
})

async function huntMonitors(FRAMEWORK: string, tests: string) {
  const { run, rows, url } = await shop()
  await rows(
    'create table monitor (id uuid default gen_random_uuid(), token text, name text, pings int default 0)',
  )
  const repeat = () => run(`race races --no-remedies --schedules 10 --store ${url}`, { FRAMEWORK })
  return { ...(await run([...PYTEST, 'separate_tests.py', '-k', tests], { FRAMEWORK })), repeat }
}

it.each(['django', 'ninja', 'flask', 'fastapi'])(
  'lets routes from different tests meet in %s',
  async (framework) => {
    const { out, all, repeat } = await huntMonitors(framework, 'ping or rename')
    expect(out, all).toContain('pings is 0 instead of 1')
    expect(await repeat()).toMatchObject({ code: 1 })
  },
)

it.each([
  ['django', 'locked', 'LocMemCache'],
  ['django', 'owned', 'LocMemCache'],
  ['flask', 'locked', 'SimpleCache'],
])('confirms no race behind a lock in the cache of %s: %s', async (framework, test, cache) => {
  const { code, out, all } = await huntMonitors(framework, test)
  expect(code, all).toBe(2)
  expect(JSON.parse(out)).toMatchObject({ races: [], gaps: [{ reason: expect.stringContaining(cache) }] })
})

it('does not take a memoized value for a lock', async () => {
  const { out, all } = await huntMonitors('django', 'memoized')
  expect(JSON.parse(out).races, all).toHaveLength(1)
})

it('repeats the right call if a shared fixture has sent a request in an earlier test', async () => {
  const { out, all } = await huntMonitors('flask', 'logged_in')
  expect(out, all).toContain('pings is 1 instead of 2')
  expect(all).not.toContain('running the tests again')
})

it('sets the clock of a fork back, so that its code has not expired', async () => {
  const { out, all } = await huntMonitors('flask', 'expiring')
  expect(out, all).toContain('pings is 1 instead of 2')
})
