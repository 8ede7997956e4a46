/**
 * Runs `holdfast hunt` on tests in Python, without a server.
 * @module-tag slow
 */
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import type { HuntFinding } from '../../../devtools/src/hunt/search/findings/finding.ts'
import { unwrapped } from '../../../devtools/test/cli/hunt/project.ts'
import { expectFourRaces, QUICK, shop } from '../../../devtools/test/cli/hunt/shops.ts'
import { python } from './python.ts'

const FLASK = ['--', python, '-m', 'pytest', 'flask_forks.py']

it("finds the four races with Django's TestCase", async () => {
  await expectFourRaces(await shop(), ['--', python, 'django_shop.py', 'test', 'django_tests'])
})

it('keeps the login and the host of a test, sees any client and jobs, and repeats one call', async () => {
  const { run, url } = await shop()
  const { out, err, all } = await run([...QUICK, ...FLASK])
  const races: HuntFinding[] = JSON.parse(out).races
  expect(races.map(({ pair }) => pair[0]).sort(), all).toEqual([
    'JOB charge',
    'POST /reserve',
    'POST /withdraw',
  ])
  expect(unwrapped(err)).toMatch(/NO VERDICT: .*test_thread#1 hands work to another thread.*--serve/)
  // The test itself has made that call as recorded, so the other tests would not help.
  expect(err).not.toContain('running the tests again')
  const repeat = `race ${races[0]?.file} --no-remedies --schedules 10 --store ${url}`
  expect(await run(repeat)).toMatchObject({
    code: 1,
    out: expect.stringContaining('flask_forks.py:16'),
    err: expect.stringContaining('1 test again'),
  })
  expect(await run(repeat, { FIXED: '1' })).toMatchObject({ code: 0 })
})

it('ends its images when it is killed', async () => {
  const { start, folder } = await shop()
  const { child, output } = start(['hunt', ...FLASK, '--rootdir', folder.path])
  const processes = () =>
    execFileSync('ps', ['axww'], { encoding: 'utf8' })
      .split('\n')
      .filter((line) => line.includes(folder.path))
  await expect.poll(() => output.err).toContain('confirmed a race')
  expect(processes().length).toBeGreaterThan(4)
  child.kill('SIGKILL')
  await expect.poll(processes).toEqual([])
})
