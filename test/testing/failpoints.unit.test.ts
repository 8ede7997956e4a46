import { afterEach, describe, expect, it } from 'vitest'
import { spawnProcess } from '#support/process-killer'
import { type ArmOptions, armFailpointsFromEnv, failpoint, failpoints } from '../../src/api/testing/index.ts'

afterEach(() => failpoints.reset())

describe('failpoints', () => {
  it('does nothing at a failpoint that is not armed', async () => {
    expect(failpoint('a')).toBeUndefined()
    failpoints.arm('b', 'throw')
    await failpoint('a')
  })

  it('throws only on the hits that skip and times select', async () => {
    const armed = failpoints.arm('a', 'throw', { skip: 1, times: 2 })
    const outcomes: string[] = []
    for (let i = 0; i < 5; i++) {
      try {
        await failpoint('a')
        outcomes.push('passed')
      } catch (error) {
        outcomes.push((error as { code: string }).code)
      }
    }
    expect(outcomes).toEqual(['passed', 'FAILPOINT', 'FAILPOINT', 'passed', 'passed'])
    expect(armed.hits).toBe(5)
  })

  it('resolves `reached` and pauses until it is resumed', async () => {
    const armed = failpoints.arm('a', 'pause')
    let passed = false
    const going = Promise.resolve(failpoint('a')).then(() => {
      passed = true
    })
    await armed.reached
    expect(passed).toBe(false)
    armed.resume()
    await going
    expect(passed).toBe(true)
    await failpoint('a')
  })

  it('calls a function action with the name of the failpoint', async () => {
    const seen: string[] = []
    failpoints.arm('a', async (name) => void seen.push(name))
    await failpoint('a')
    expect(seen).toEqual(['a'])
  })

  it('counts the hits of each failpoint, ordered by first hit', async () => {
    await failpoint('before')
    failpoints.record()
    for (const name of ['b', 'a', 'b']) await failpoint(name)
    expect([...failpoints.hits()]).toEqual([
      ['b', 2],
      ['a', 1],
    ])
    failpoints.reset()
    expect([...failpoints.hits()]).toEqual([])
  })

  it.each([
    ['a=throw', [1, 2, 3, 4]],
    ['a=throw@3', [3]],
    ['a=throw*2', [1, 2]],
    [' b=kill@9, a=throw@2*2 ,', [2, 3]],
  ])('reads %j from the environment', async (text, throwsAt) => {
    armFailpointsFromEnv(text)
    const thrown: number[] = []
    for (let hit = 1; hit <= 4; hit++) {
      try {
        await failpoint('a')
      } catch {
        thrown.push(hit)
      }
    }
    expect(thrown).toEqual(throwsAt)
  })

  it.each(['a', 'a=', 'a=explode', 'a=kill@0', 'a=kill@x', '=kill', 'a=pause'])(
    'rejects %j, and arms nothing',
    (text) => {
      expect(() => armFailpointsFromEnv(`b=throw,${text}`)).toThrow(text)
      expect(() => failpoint('b')).not.toThrow()
    },
  )

  it('arms nothing for undefined and for empty text', () => {
    expect(armFailpointsFromEnv(undefined)).toEqual([])
    expect(armFailpointsFromEnv('')).toEqual([])
  })

  it.each([
    [{ skip: -1 }, 'skip'],
    [{ times: 1.5 }, 'times'],
    [{ at: 1 }, 'at'],
  ])('rejects the options %j', (options, text) => {
    expect(() => failpoints.arm('a', 'throw', options as ArmOptions)).toThrow(text)
  })
})

describe('spawnProcess', () => {
  // Windows cannot freeze a process.
  it.skipIf(process.platform === 'win32')(
    'kills, freezes and thaws a process (not on Windows, which lacks SIGSTOP)',
    async () => {
      await using child = spawnProcess(process.execPath, ['-e', 'setInterval(() => {}, 1000)'])
      expect(child.running).toBe(true)
      child.freeze()
      await expect.poll(() => child.isFrozen()).toBe(true)
      child.thaw()
      await expect.poll(() => child.isFrozen()).toBe(false)
      expect(await child.kill()).toEqual({ code: null, signal: 'SIGKILL' })
      expect(child.running).toBe(false)
      expect(await child.kill()).toEqual({ code: null, signal: 'SIGKILL' })
    },
  )
})
