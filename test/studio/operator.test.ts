/**
 * Tests in Chromium that an action applies to what the page shows, that a page shows the true state, and that an
 * action which cannot apply says why. Each test has its own SQLite file.
 */
import express from 'express'
import { defineSagaReplies, sagaHandler, sql } from 'holdfast'
import { createAdmin, createStudio, type StudioOptions } from 'holdfast/admin'
import { createLocks, fence } from 'holdfast/lock'
import { createShards } from 'holdfast/shards'
import { memoryBroker } from 'holdfast/testing'
import type { Browser, Page } from 'playwright-core'
import { afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { ANN } from '../admin/scene.ts'
import { freshShop, openShop, record } from '../api/messages/shop.ts'
import { launchChromium } from './chromium.ts'
import { startCommand } from './command.ts'
import { listen, proxyTo } from './http.ts'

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

const dialog = () => page.getByRole('dialog')

/** Makes a dead letter for each key. */
async function bury(...keys: string[]): Promise<void> {
  const { hf, orders } = shop
  for (const id of keys) await orders.publish(hf, 'placed', { id, n: 1 })
  await hf.worker([orders.consumer('kitchen', { placed: () => fail('no such dish') })]).drain()
}

async function filterBy(text: string): Promise<void> {
  await page.getByLabel(/^Filter by/).fill(text)
  await page.keyboard.press('Enter')
}

describe('an action applies to what the page shows', () => {
  it('purges only the key that was typed, and does not turn to similar keys afterwards', async () => {
    await bury('order-46', 'order-460', 'order-461')
    await open('dead-letters')
    await filterBy('order-46')
    await page.waitForURL(/match=exact/)
    await see('All 1 that match')
    await act('Purge', 'Purge 1 dead letter')
    await see('No dead letters match')
    await link('Show all that contain it').click()
    await see('All 2 that match')
    await page
      .getByRole('row', { name: /order-461/ })
      .getByRole('link', { name: 'This key' })
      .click()
    await see('key: order-461')
    await see('All 1 that match')
  })

  it('retries only the parked message with the key that was typed, and keeps filters in the tabs', async () => {
    await park('order-1', 'order-10', 'order-11')
    await open('outbox?state=parked&topic=orders')
    await filterBy('order-1')
    await page.waitForURL(/match=exact/)
    await act('Retry all failing messages now', 'Retry 1 message now')
    await page.locator('.tabs').getByRole('link', { name: 'Queued' }).click()
    await page.waitForURL(/state=queued&topic=orders&search=order-1&match=exact/)
  })

  it('offers the actions of all matches, although the page shows only completed jobs', async () => {
    await startMails(...Array.from({ length: 7 }, (_, i) => `failed-${i}`))
    await startMails(...Array.from({ length: 210 }, (_, i) => `done-${i}`))
    for (const [index, route] of ['work?name=mail', 'work?olderThanMs=1'].entries()) {
      await (index === 0 ? open(route) : go(route))
      for (const tab of ['Completed 210', 'Failed 7']) await link(tab).waitFor()
      await button('Retry').click()
      await see('This applies to 7 jobs')
      await button('Close').click()
      await button('Purge').click()
      await see('includes 7 that failed')
      await button('Close').click()
    }
  })

  it('keeps the selection while the operator looks at a row', async () => {
    await startMails('later-1', 'later-2')
    await open('work?name=mail')
    await page.getByLabel('Select later-1').check()
    await link('later-1').click()
    await see('No attempts recorded')
    await page.goBack()
    await see('1 selected')
  })

  it('releases only the lock that was named, and spares a holder that has arrived since the count', async () => {
    await using locks = createLocks(shop.hf)
    const first = await locks.acquire('import-1', { ttlMs: 900_000 })
    await locks.acquire('import-10', { ttlMs: 900_000 })
    await open('locks?search=import-1')
    await page.waitForURL(/match=exact/)
    await button('Release all that match').click()
    await button('Release 1 lock').waitFor()
    await first.release()
    await locks.acquire('import-1', { ttlMs: 900_000 })
    await button('Release 1 lock').click()
    await see('1 skipped')
    expect((await createAdmin(shop.hf).locks()).locks).toHaveLength(2)
  })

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

describe("a risk is explained in the studio's words", () => {
  it('lists each risk of an abandonment, with the box that accepts them', async () => {
    await startOrders('ship')
    await open('work?id=order-ship')
    await button('Abandon').click()
    await dialog()
      .getByRole('listitem')
      .getByText(/^"charge" is not compensated/)
      .waitFor()
    expect(await dialog().innerText()).not.toMatch(/--|applies to 0|Not possible/)
    await page.getByLabel('I accept the risk').check()
    await button('Abandon 1 saga').click()
    await see('1 done')
  })

  it('names no option of the command line if a step must be chosen', async () => {
    const refund = shop.hf.saga('refund', (s) => s.step('pay', () => {}))
    await refund.start(shop.hf, undefined, { id: 'refund-1' })
    await shop.hf.worker([refund]).drain()
    await open('work?id=refund-1')
    await button('Retry').click()
    await see('Choose a step above')
    expect(await dialog().innerText()).not.toContain('--')
  })

  it("asks for consent before it purges a saga's command, and then shows that the saga needs repair", async () => {
    const { hf } = shop
    const shipping = hf.topic('shipping', { events: { ship: z.string() }, key: String })
    const replies = defineSagaReplies(hf, 'replies')
    const order = hf.saga('order', async (s) => {
      const paid = await s.pivot('charge', () => {})
      await paid.message('ship', shipping, 'ship', s.sagaId, { reply: { on: replies } })
    })
    await order.start(hf, undefined, { id: 'order-7' })
    const ship = sagaHandler(hf, () => fail('the carrier is down'))
    await hf.worker([order, replies, shipping.consumer('carrier', { ship })]).drain()
    await open('dead-letters?topic=shipping')
    await button('Purge').click()
    await dialog().getByText('shipping: order-7').waitFor()
    await see('The saga "order-7" waits for the reply to "ship"')
    await page.getByLabel('I accept the risk').check()
    await button('Purge 1 dead letter').click()
    await see('Finished:')
    await hf.worker([order]).drain()
    await go('overview')
    await link('Needs repair 1').click()
    await link('order-7').click()
    await page.getByRole('heading', { name: /an operator has purged its command/ }).waitFor()
  })
})

describe('a page shows the true state', () => {
  it('shows that the cancellation of a paused saga is only requested', async () => {
    const { hf } = shop
    const refund = hf.saga('refund', (s) => s.receive('approval'))
    await refund.start(hf, undefined, { id: 'refund-1' })
    await hf.worker([refund]).drain()
    await createAdmin(hf).run({ action: 'workers.pause', filter: { name: 'refund' } }, ANN)
    await open('work?id=refund-1')
    await button('Cancel').click()
    await button('Cancel 1 saga').click()
    await see('1 requested')
    await button('Close').click()
    await see('Cancellation requested')
    expect(await buttons()).toEqual(['Abandon'])
  })

  it("shows a group's error in the audit log, and a parked message's error while its consumer is paused", async () => {
    await startMails('failed-1')
    await park('ada')
    await createAdmin(shop.hf).run({ action: 'workers.pause', filter: { name: 'kitchen' } }, ANN)
    await open('overview')
    await act('Retry all', 'Retry 1 job')
    await go('audit')
    await see('name: mail, cause: the mailbox is full')
    await go('outbox?state=parked')
    await see(/has paused the consumer.*SyntaxError/)
  })

  it('says how often a search is updated, selects its text for the next one, and has large links on a phone', async () => {
    await page.setViewportSize({ width: 390, height: 800 })
    await open('search?text=ada')
    await see('Every 15 s')
    await page.keyboard.press('/')
    await page.keyboard.type('bob')
    expect(await page.getByLabel('Find a job').inputValue()).toBe('bob')
    expect(
      (await page.getByRole('navigation').getByRole('link').first().boundingBox())?.height,
    ).toBeGreaterThanOrEqual(44)
  })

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
    await link('the dead letters of “ada”').click()
    await see('1 of 1 dead letter')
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

  it('acts in the store that the operator has opened, behind a proxy', async () => {
    const other = await freshShop('sqlite')
    const stores = { home: shop.hf, other: other.hf }
    const shards = createShards({ stores, home: 'home', storeOf: () => 'other' }, () => ({ work: [] }))
    for (const { hf } of [shop, other]) await hf.job('mail', () => {}).start(hf, undefined, { id: 'mail-1' })
    using proxy = await listen((request, response) => proxyTo(server.url)(request, response))
    using server = await listen(createStudio(shards, { authorize: () => 'ada', origins: [proxy.url] }))
    await page.goto(`${proxy.url}/ops#/search?text=mail-1`)
    await link('other').click()
    await see('Store other')
    await link('mail-1').click()
    await act('Cancel', 'Cancel 1 job')
    const states = [shop, other].map(async ({ hf }) => (await createAdmin(hf).workItem('mail-1'))?.state)
    expect(await Promise.all(states)).toEqual(['queued', 'cancelled'])
  })

  it('resets only the fence that was named', async () => {
    const present = (resource: string, token: bigint) =>
      shop.hf.transaction((tx) => fence(shop.hf, tx, { resource, token, holder: 'h' }))
    for (const resource of ['pay-1', 'pay-10']) await present(resource, 99n)
    await open('locks?search=pay-1')
    await page.waitForURL(/match=exact/)
    await act('Reset', 'Reset 1 fence')
    await present('pay-1', 1n)
    await expect(present('pay-10', 1n)).rejects.toMatchObject({ code: 'STALE_FENCE' })
  })

  it('renames a consumer, which then continues with its parked message', async () => {
    const { hf, orders, effects } = shop
    await park('ada')
    await open('kind?name=kitchen&topic=orders')
    await button('Rename').click()
    await page.getByLabel('New name').fill('galley')
    await act('Continue', 'Rename 1 consumer')
    await createAdmin(hf).run({ action: 'messages.retry', filter: { all: true } }, ANN)
    await hf.worker([orders.consumer('galley', { placed: (tx, { id }) => record(tx, id) })]).drain()
    expect(await effects()).toEqual(['ada'])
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
