/**
 * Tests in Chromium that an action applies to what the page shows, that a page shows the true state, and that an
 * action which cannot apply says why. Each test has its own SQLite file.
 */
import express from 'express'
import { sql } from 'holdfast'
import { createAdmin, createStudio, type StudioOptions } from 'holdfast/admin'
import { createLocks } from 'holdfast/lock'
import { memoryBroker } from 'holdfast/testing'
import type { Browser, Page } from 'playwright-core'
import { afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { ANN } from '../admin/scene.ts'
import { freshShop, openShop, record } from '../api/messages/shop.ts'
import { launchChromium } from './chromium.ts'
import { startCommand } from './command.ts'
import { listen } from './http.ts'

const HOUR_MS = 3_600_000
const AN_HOUR = { retry: { initialDelayMs: HOUR_MS, maxDelayMs: HOUR_MS } }

let browser: Browser
let page: Page
let shop: Awaited<ReturnType<typeof freshShop>>
let problems: string[]

beforeAll(async () => {
  browser = await launchChromium()
  return () => browser.close()
})

beforeEach(async () => {
  problems = []
  shop = await freshShop('sqlite')
  page = await browser.newPage({ viewport: { width: 1360, height: 820 } })
  page.on('pageerror', (error) => problems.push(error.message))
})

afterEach(async ({ task }) => {
  // A timeout only says what was missing, so print more context.
  if (task.result?.state === 'fail')
    console.error(`The page shows:\n${await page.locator('body').innerText()}`)
  await page.close()
  expect(problems).toEqual([])
})

async function open(route: string, options: Partial<StudioOptions> = {}): Promise<void> {
  const server = await listen(createStudio(shop.hf, { authorize: () => 'ada', ...options }))
  onTestFinished(() => server[Symbol.dispose]())
  await page.goto(`${server.url}#/${route}`)
}

const go = (route: string) => page.goto(new URL(`#/${route}`, page.url()).href)
const see = (text: string | RegExp) => page.getByText(text).filter({ visible: true }).first().waitFor()
const link = (name: string) => page.getByRole('main').getByRole('link', { name }).first()
const button = (name: string) => page.getByRole('button', { name, exact: true })
const buttons = () => page.getByRole('main').getByRole('button').allTextContents()
const fail = (message: string) => Promise.reject(Object.assign(new Error(message), { final: true }))

async function act(name: string, confirmation: string): Promise<void> {
  await button(name).click()
  await button(confirmation).click()
  await see('Finished:')
  await button('Close').click()
}

/** Parks one failing message for each key. No consumer runs afterwards. */
async function park(...keys: string[]): Promise<void> {
  const { hf, orders } = shop
  await hf.transaction(async (tx) => {
    for (const id of keys) await orders.publish(tx, 'placed', { id, n: 1 })
  })
  await hf.worker([orders.consumer('kitchen', { placed: () => JSON.parse('{') }, AN_HOUR)]).drain()
}

/** Starts the job `mail` once for each id. The beginning of the id selects its state. */
async function startMails(...ids: string[]): Promise<void> {
  const { hf } = shop
  const mail = hf.job(
    'mail',
    async (id: string) => {
      if (id.startsWith('retrying')) throw new Error('the server is busy')
      if (id.startsWith('failed')) await fail('the mailbox is full')
    },
    AN_HOUR,
  )
  await hf.transaction(async (tx) => {
    for (const id of ids) await mail.start(tx, id, { id, delayMs: id.startsWith('later') ? HOUR_MS : 0 })
  })
  await hf.worker([mail]).drain()
}

/** Starts one saga for each step. It fails in `quote`, and is stuck in any other step. */
async function startOrders(...steps: string[]): Promise<void> {
  const { hf } = shop
  const down = () => fail('the carrier is down')
  const order = hf.saga('order', async (s, step: string) => {
    if (step === 'quote') await s.step(step, down)
    await (await s.pivot('charge', () => {})).step(step, down)
  })
  for (const step of steps) await order.start(hf, step, { id: `order-${step}` })
  await hf.worker([order]).drain()
}

describe('an action applies to what the page shows', () => {
  it('retries only the failing messages that match the filter', async () => {
    await park('ada', 'bob', 'eve')
    await open('outbox?state=parked&search="bob"')
    await act('Retry all failing messages now', 'Retry 1 message now')
    await page.getByRole('row', { name: /^bob Retry requested/ }).waitFor()
    await page.getByLabel('Filter by key').fill('')
    await page.keyboard.press('Enter')
    await see('3 of 3 messages')
    expect(await page.getByText('Retry requested').count()).toBe(1)
  })

  it('keeps the selection on other pages, and its buttons on the screen', async () => {
    await startMails(...Array.from({ length: 110 }, (_, i) => `later-${i}`))
    await open('work?name=mail')
    const boxes = page.getByRole('checkbox')
    await boxes.nth(49).check()
    const [bar, top] = [await page.locator('.bulk').boundingBox(), await page.locator('.top').boundingBox()]
    expect(bar?.y).toBeGreaterThanOrEqual(Number(top?.height) - 1)

    await link('Next page').click()
    await see('1 selected, of which 1 not on this page')
    await boxes.first().check()
    await link('Next page').click()
    await see('10 of 110')
    await link('Previous page').click()
    await see('2 selected, of which 1 not on this page')
    await act('Cancel', 'Cancel 2 jobs')
    expect((await createAdmin(shop.hf).work({ filter: { state: 'cancelled' } }))?.total.value).toBe(2)
  })

  it('closes the dialog when the operator goes back', async () => {
    await startOrders('ship', 'track')
    await open('work?id=order-ship')
    await go('work?id=order-track')
    await see('Step "track" failed')
    await button('Abandon').click()
    await page.getByRole('dialog').waitFor()
    await page.goBack()
    await see('Step "ship" failed')
    expect(await page.getByRole('dialog').count()).toBe(0)
  })
})

describe('a page shows the true state', () => {
  it('has one pause for a schedule, on every page', async () => {
    const { hf } = shop
    await hf.worker([hf.cron('sweep', DISTANT_CRON, () => {})]).drain()
    await open('kind?name=sweep')
    await page.locator('.headline').getByRole('button', { name: 'Pause' }).click()
    await page.getByRole('button', { name: /^Pause 1/ }).click()
    await see('Finished:')
    await go('schedules')
    await see('Work that runs on a schedule')
    await act('Resume', 'Resume 1 schedule')
    await act('Pause', 'Pause 1 schedule')
    await go('overview')
    await see('The schedule “sweep” was paused by ada')
  })

  it('tells the pause of a schedule from that of the job which it starts', async () => {
    const { hf } = shop
    const mail = hf.job('mail', (_tick: Date) => {})
    await hf.worker([hf.cron('digest', DISTANT_CRON, mail)]).start()
    await createAdmin(hf).run({ action: 'workers.pause', filter: { name: 'mail' } }, ANN)
    await open('schedules')
    await see('Waits while mail is paused')
    expect(await buttons()).toEqual(['Pause'])
    await act('Pause', 'Pause 1 schedule')
    await go('overview')
    await see('The schedule “digest” was paused by ada')
  })

  it('lists all that needs repair, and names a group by the cause that it shares', async () => {
    await startOrders('quote', 'ship', 'track')
    await startMails('done')
    await open('overview')
    await link('Needs repair 3').click()
    await see('3 of 3 sagas')
    await go('overview')
    await page.getByRole('link', { name: 'The carrier is down', exact: true }).click()
    await see('cause: the carrier is down')
    await button('Retry').click()
    await page.getByRole('dialog').getByText('the carrier is down', { exact: true }).waitFor()
  })

  it('counts the matches of a filter in its tabs', async () => {
    await startMails('done-ada', 'done-bob', 'failed-ada', 'failed-bob', 'failed-eve')
    await open('work?search=-ada')
    for (const tab of ['Completed 1', 'Failed 1', 'Queued 0']) await link(tab).waitFor()
  })

  it('does not estimate the end of the backlog of a paused kind', async () => {
    await startMails('done')
    await shop.hf.transaction(async (tx) => {
      await tx.execute('delete from holdfast_history')
      const last = Math.floor(Date.now() / 60_000)
      for (const ago of [0, 1, 2])
        for (const scope of ['', 'work/mail'])
          await tx.execute(sql`
            insert into holdfast_history (at_ms, scope, handled, retried, failed, longest_wait, backlog)
            values (${(last - ago) * 60_000}, ${scope}, 100, 0, 0, 0, ${700 + 100 * ago})`)
    })
    await open('kind?name=mail')
    await see('will be cleared in 7 min')
    await act('Pause', 'Pause 1 kind')
    await see('The backlog is 700.')
  })

  it('marks a message that waits for its move, and logs the action as that of the studio', async () => {
    await park('ada')
    using command = startCommand('--store', shop.url)
    await page.goto((await command.address(0)).href)
    await link('ada').click()
    await act('Move to dead letters', 'Move 1 message to dead letters')
    await see('Move requested')
    expect(await buttons()).toEqual([])
    await go('audit')
    await page.locator('summary').getByText('orders: ada', { exact: true }).waitFor()
    await see(/\(studio\)$/)
    expect(await command.stop()).toBe(0)
  })

  it('shows the progress that a job and a saga report', async () => {
    const { hf } = shop
    const load = hf.job('load', (_: undefined, { report }) => report({ done: 40, total: 40 }))
    const checkout = hf.saga('checkout', async (s) => {
      s.report({ stage: 'awaiting payment' })
      await s.receive('paid')
    })
    await load.start(hf, undefined, { id: 'load-1' })
    await checkout.start(hf, undefined, { id: 'checkout-1' })
    await hf.worker([load, checkout]).drain()
    const progress = page.getByRole('region', { name: 'Progress' })
    await open('work?id=load-1')
    await progress.getByText('"done": 40').waitFor()
    await go('work?id=checkout-1')
    await progress.getByText('"stage": "awaiting payment"').waitFor()
  })
})

describe('an action that cannot apply says why, or is not offered', () => {
  it('explains which of the shown jobs an action leaves out', async () => {
    await startMails('retrying-1', 'retrying-2', 'done-1', 'failed-1')
    await open('work?search=retrying')
    await button('Retry').click()
    await see(/2 jobs are left out.*Retrying tab/)
    await button('Close').click()

    await go('work')
    await page.getByLabel('Select done-1').check()
    await see('1 selected')
    expect(await buttons()).toEqual(['Purge', 'Clear selection'])
    for (const id of ['failed-1', 'retrying-1']) await page.getByLabel(`Select ${id}`).check()
    await button('Cancel').click()
    await see('This applies to 1 job')
    await see(/2 jobs are left out.*has finished/)
  })

  it('offers no retry for a completed job, and none for a dead letter whose retry is requested', async () => {
    const { hf, orders } = shop
    await startMails('done')
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'ada', n: 1 }))
    await hf.worker([orders.consumer('kitchen', { placed: () => fail('no such dish') })]).drain()
    await open('work?id=done')
    await button('Purge').waitFor()
    expect(await buttons()).toEqual(['Purge'])
    await go('dead-letters')
    await link('ada').click()
    await act('Retry', 'Retry 1 dead letter')
    await see('Retry requested')
    expect(await buttons()).toEqual(['Purge'])
  })

  it('filters locks in any case, and offers a release only if one matches', async () => {
    await using locks = createLocks(shop.hf, { owner: 'office' })
    await locks.acquire('menu-import', { ttlMs: 900_000 })
    await open('locks?search=no such lock')
    await see('No held locks match')
    expect(await buttons()).toEqual([])
    await go('locks?search=MENU')
    await act('Release all that match', 'Release 1 lock')
    await see('No held locks match')
  })

  it('searches for the beginning of a very long text, and explains an invalid address', async () => {
    await open('overview')
    await page.getByLabel('Find a job').fill('x'.repeat(1_500))
    await page.keyboard.press('Enter')
    await see('Nothing found')
    await go(`work?search=${'x'.repeat(1_500)}`)
    await see('The search text or a filter is too long or invalid')
    expect(await buttons()).toEqual([])
    await link('Clear the filters').click()
    await see('Nothing matches')
  })
})

describe('the surroundings of the studio', () => {
  it('shows a message that the broker rejects, and moves it to the dead letters', async () => {
    const { hf, orders, url } = shop
    const rejection = { kind: 'rejected', error: new Error('the key is revoked') }
    const broker = () =>
      Object.assign(memoryBroker(), {
        publish: async (batch: readonly unknown[]) => batch.map(() => rejection),
      })
    const admin = createAdmin(hf)
    await hf.transaction((tx) => orders.publish(tx, 'placed', { id: 'ada', n: 1 }))
    const relay = openShop(url, { broker }).hf.worker([])
    await relay.start()
    await expect.poll(async () => (await admin.delivery()).outboxes?.[0]?.failing).toBe(1)
    await relay.stop()

    await open('outbox?state=blocked')
    await act('Retry all failing messages now', 'Retry 1 message now')
    await see('Retry requested')
    await link('ada').click()
    await see('the key is revoked')
    await act('Move to dead letters', 'Move 1 message to dead letters')
    await see('This message is no longer waiting here')
    expect((await admin.deadLetters())?.items).toMatchObject([{ key: 'ada', reason: 'the key is revoked' }])
  })

  it('hides redacted values on the page of a message, in the search and in the audit log', async () => {
    const { hf } = shop
    const refund = hf.saga('refund', async (s, _card: string) => {
      s.report('secret progress')
      await s.receive('approval')
    })
    await refund.start(hf, 'secret card', { id: 'refund-1' })
    await hf.worker([refund]).drain()
    await park('ada')
    const main = () => page.getByRole('main').textContent()
    await open('work?id=refund-1', { redact: () => undefined })
    await button('Signal').click()
    await page.getByLabel('Payload').fill('"secret code"')
    await act('Continue', 'Signal 1 saga')
    await see('Signal approval')
    expect(await main()).not.toContain('secret')
    await go('audit')
    await see('1 done')
    expect(await main()).not.toContain('secret')
    await go('search?text=card')
    await see('Nothing found')
    await go('outbox?state=parked')
    await link('ada').click()
    await see('Hidden by your application')
    expect(await main()).not.toMatch(/"n"|position 1/)
  })

  it("follows the application's login and its permissions", async () => {
    const { hf } = shop
    const refund = hf.job('refund', (_: undefined, { transaction }) =>
      transaction('pay', (tx) => record(tx, 'paid')),
    )
    await refund.start(hf, undefined, { id: 'refund-1', delayMs: HOUR_MS })
    let isSignedIn = false
    const hasSession = (request: express.Request) => isSignedIn && request.headers.cookie === 'session=bob'
    const app = express()
      .get('/login', (_, response) => response.send('<form method="post"><button>Sign in</button></form>'))
      .post('/login', (_, response) => {
        isSignedIn = true
        response.cookie('session', 'bob').redirect('/ops')
      })
      .use('/ops', (request, response, next) => (hasSession(request) ? next() : response.redirect('/login')))
      .use('/ops', createStudio(hf, { authorize: (_, action) => action !== 'work.cancel' && 'bob' }))
    using server = await listen(app)
    await page.goto(`${server.url}/ops`)
    await button('Sign in').click()
    await see('Signed in as bob')
    await go('work?id=refund-1')
    expect(await button('Cancel').isDisabled()).toBe(true)
    await act('Run now', 'Run 1 job')
    await hf.worker([refund]).drain()
    expect(await shop.effects()).toEqual(['paid'])
    expect((await createAdmin(hf).audit())?.items).toMatchObject([{ action: 'work.run', actor: 'bob' }])

    isSignedIn = false
    await see('Sign in to your application')
    expect(await page.getByText('refund-1').count()).toBe(0)
  })
})
