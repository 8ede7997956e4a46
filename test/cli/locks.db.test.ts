import { describe, expect, it } from 'vitest'
import { locksOn } from '#support/on-store'
import { inThisRun } from '#support/stores'
import { until } from '#support/wait'
import { storeLocks } from '../../src/concurrency/lock/store/store-engine.ts'
import { stores } from '../messaging/inbox/stores.ts'
import { holdfast } from './run.ts'

describe.each(inThisRun(stores))('locks on $name', ({ name, open }) => {
  it('are listed, shown and released', async () => {
    await using opened = await open()
    const url = name === 'sqlite' ? `sqlite:${opened.at}` : opened.at
    const run = (...argv: string[]) => holdfast([...argv, '--store', url])
    expect((await run('locks', 'list')).out).toBe('no lock is held\n')
    expect((await run('locks', 'show', 'a')).code).toBe(1)

    await using locks = locksOn(storeLocks(opened.store), { owner: 'host:1' })
    const lock = await locks.acquire('invoice:42')
    const next = locks.acquire('invoice:42')
    const waiter = await until(async () => (await locks.show('invoice:42'))?.waiters[0])
    await using _reader = await locks.acquireShared('report')

    expect((await run('locks', 'list')).out).toMatch(
      /^name +mode +waiters +token +age +left +holder\ninvoice:42 +exclusive +1 +\d{16} .* host:1:\S+\/1\nreport +shared +0 +\d{16} .* host:1:\S+\/\d\n$/,
    )
    expect((await run('locks', 'list', '--json', '--limit', '1')).json().locks).toMatchObject([
      {
        name: 'invoice:42',
        holders: [{ holder: expect.stringMatching(/^host:1:.*\/1$/), token: `${lock.token}` }],
        waiters: [{ holder: expect.stringMatching(/^host:1:.*\/2$/), token: `${waiter.token}` }],
      },
    ])
    expect((await run('locks', 'show', 'invoice:42')).out).toMatch(/holds +exclusive[\s\S]*waits +exclusive/)
    expect((await run('locks', 'release', 'invoice:42')).code).toBe(64)
    expect((await run('locks', 'release', 'invoice:42', '--force')).out).toMatch(
      new RegExp(`^released invoice:42 of host:1:.*/1, token ${lock.token}\n$`),
    )
    expect((await next).token).toBe(waiter.token)
    expect(await lock.release()).toBe(false)
    await (await next).release()
  })

  it('are printed with a label on each value, if their table is too wide for the terminal', async () => {
    await using opened = await open()
    const url = name === 'sqlite' ? `sqlite:${opened.at}` : opened.at
    const printed = async (columns: number, ...argv: string[]) =>
      (await holdfast([...argv, '--store', url], {}, {}, columns)).out
    await using locks = locksOn(storeLocks(opened.store), { owner: 'billing-7c9f6d5b84-x2k4q:1' })
    await using _lock = await locks.acquire('invoice:42')

    expect(await printed(200, 'locks', 'list')).toMatch(/^name +mode .* holder\ninvoice:42 .*\/1\n$/)
    expect(await printed(80, 'locks', 'list')).toMatch(
      /^invoice:42\n {2}mode exclusive, waiters 0, token \d{16}, age .+, left .+\n {2}holder billing-\S+\n$/,
    )
    expect(await printed(80, 'locks', 'show', 'invoice:42')).toMatch(
      /^invoice:42\nholds\n {2}mode exclusive, token \d{16}, age .+, left .+\n {2}holder billing-\S+\n$/,
    )
  })
})
