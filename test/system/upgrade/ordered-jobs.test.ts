/** A deploy adds `ordered` to a job, while a worker of the previous release still runs that job. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { until } from '#support/wait'
import type { Release } from './previous-release.ts'
import { projectWith, runIn } from './processes.ts'
import { DATABASES, oldStore } from './stores.ts'

const KEYS = ['ada', 'bob', 'eve']
const JOBS_PER_KEY = 30

/** Runs a worker until the file `stop` exists. Every fifth job fails once, so that a later one could overtake it. */
const program = (release: Release) => `
  import { existsSync, writeFileSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  import { holdfast, silentLog, sql } from 'holdfast'

  const hf = holdfast(process.env.DATABASE_URL, { log: silentLog })
  const webhook = hf.job(
    'webhook',
    async ({ key, n, origin }, { attempt, transaction }) => {
      if (n % 5 === 0 && attempt === 1) throw new Error('503')
      await transaction('send', async (tx) => {
        await tx.execute(sql\`
          insert into effect (kind, id, key, origin, actor)
          values ('job', \${String(n)}, \${key}, \${origin}, \${'${release}'})\`)
      })
    },
    { key: ({ key }) => key, ${release === 'new' ? 'ordered: true' : ''} },
  )
  const [command, keys] = process.argv.slice(2)
  if (command === 'start') {
    for (let n = 0; n < ${JOBS_PER_KEY}; n++)
      for (const key of keys.split(',')) await webhook.start(hf, { key, n, origin: '${release}' })
  } else {
    await hf.worker([webhook]).start()
    writeFileSync('ready', '')
    while (!existsSync('stop')) await sleep(50)
  }
  await hf.close()`

function deploy(release: Release, url: string) {
  const folder = projectWith(release)
  writeFileSync(join(folder, 'webhooks.mjs'), program(release))
  async function run(args: string): Promise<void> {
    const { code, all } = await runIn(folder, `exec node webhooks.mjs ${args}`, { DATABASE_URL: url })
    expect(code, all).toBe(0)
  }
  return {
    start: (keys: readonly string[]) => run(`start ${keys.join(',')}`),
    /** Returns a function that stops the worker. */
    async work() {
      const ended = run('work')
      await Promise.race([ended, until(() => existsSync(join(folder, 'ready')))])
      return () => {
        writeFileSync(join(folder, 'stop'), '')
        return ended
      }
    },
  }
}

it.each(DATABASES)(
  'keeps the order of new jobs beside a worker of the previous release, on %s',
  async (database) => {
    const store = await oldStore(database)
    const [previous, next] = [deploy('old', store.url), deploy('new', store.url)]
    const stopPrevious = await previous.work()
    await store.upgrade()

    // The old worker cannot give a turn, so it runs only the unordered jobs that came later.
    await next.start(KEYS.slice(0, 1))
    await previous.start(['unordered'])
    await store.waitFor('the unordered jobs', (effects) => effects.length >= JOBS_PER_KEY)
    expect(new Set((await store.effects()).map(({ key }) => key))).toEqual(new Set(['unordered']))

    const stopNext = await next.work()
    await Promise.all([next.start(KEYS.slice(1)), previous.start(['still unordered'])])
    const total = (KEYS.length + 2) * JOBS_PER_KEY
    await store.waitFor('all jobs', (effects) => effects.length >= total)
    await Promise.all([stopPrevious(), stopNext()])

    const effects = await store.effects()
    expect(effects).toHaveLength(total)
    const inOrder = Array.from({ length: JOBS_PER_KEY }, (_, n) => `${n}`)
    for (const key of KEYS)
      expect(effects.filter((one) => one.key === key).map(({ id }) => id)).toEqual(inOrder)
  },
)
