/**
 * Tests the studio in Chromium while the demo's services run. The tests of views must run first, because the
 * tests of actions delete the rows that the views show.
 */

import express from 'express'
import type { Browser, Page } from 'playwright-core'
import { afterEach, beforeAll, beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { freshHoldfast } from '#support/fresh-holdfast'
import { twoPhaseOn } from '#support/on-store'
import { startPostgres } from '#support/postgres-server'
import { freshStore } from '#support/stores'
import { DISTANT_CRON } from '#support/time/distant-cron'
import { type BadNight, startBadNight } from '../../examples/studio/bad-night.ts'
import { createAdmin, createStudio } from '../../src/api/admin.ts'
import { failpoints } from '../../src/api/testing/index.ts'
import { deferred } from '../../src/core/time/deferred.ts'
import { sql } from '../../src/store/sql/sql.ts'
import type { StudioOptions } from '../../src/studio/options.ts'
import { type OnStores, studio } from '../admin/on-store.ts'
import { launchChromium } from './chromium.ts'
import { startCommand } from './command.ts'
import { failInPrisma } from './fail-in-prisma.ts'
import { listen, proxyTo } from './http.ts'

let night: BadNight
let browser: Browser
let page: Page
let url: string
let storeUrl: string
let problems: string[]

const handlerWith = (options: Partial<OnStores<StudioOptions>> = {}, store = night.store) =>
  studio(store, { authorize: () => 'ada', ...options })

beforeAll(async () => {
  const postgres = await startPostgres()
  storeUrl = postgres.url
  night = await startBadNight(storeUrl)
  await failInPrisma(storeUrl)
  const participants = { shop: night.store, bank: night.bank.store }
  const server = await listen(
    express().use(express.json()).use('/ops/holdfast', handlerWith({ participants })),
  )
  url = `${server.url}/ops/holdfast`
  browser = await launchChromium()
  return async () => {
    await browser.close()
    server[Symbol.dispose]()
    await night.stop()
    await postgres.stop()
  }
})

beforeEach(async () => {
  problems = []
  page = await browser.newPage({ viewport: { width: 1360, height: 820 } })
  page.on('pageerror', (error) => problems.push(error.message))
  page.on('console', (line) => /Content.Security.Policy/.test(line.text()) && problems.push(line.text()))
})

afterEach(async ({ task }) => {
  // A timeout only says what was missing, so print more context.
  if (task.result?.state === 'fail')
    console.error(`The page shows:\n${await page.locator('body').innerText()}`)
  await page.close()
  expect(problems).toEqual([])
})

const open = (route: string) => page.goto(`${url}#/${route}`)
const see = (text: string | RegExp) => page.getByText(text).filter({ visible: true }).first().waitFor()
const follow = (name: string) => page.getByRole('main').getByRole('link', { name }).first().click()
const button = (name: string) => page.getByRole('button', { name, exact: true })
const rowsIn = async (from: string) => (await night.store.query(`select 1 from ${from}`)).length
const receipts = () => rowsIn("holdfast.holdfast_dead_letter where topic = 'receipts'")

async function confirm(label: string, done = 1): Promise<void> {
  await button(label).click()
  await see('Finished:')
  expect(await page.locator('dialog .results .badge').allTextContents()).toEqual(
    Array(done).fill(/^(Retry|Run|Cancel) /.test(label) ? 'requested' : 'done'),
  )
  await button('Close').click()
}

function expectOrder(id: string | undefined, status: string) {
  return expect
    .poll(() => night.store.query(sql`select status from orders where id = ${String(id)}`), { interval: 100 })
    .toEqual([{ status }])
}

async function findOrder(id = ''): Promise<void> {
  await open('overview')
  await page.getByLabel('Find an order id').fill(id)
  await page.keyboard.press('Enter')
  await follow(id)
}

describe('the views of the studio', () => {
  it.each([
    ['Lag', 'analytics', 'order-10', '"orderId"'],
    ['Dead letters', 'there are no couriers', 'order-', 'Why the message is invalid'],
    ['Needs repair', 'needs repair: yes', 'order-1016', 'Timeline'],
    ['Retrying', 'All 2 that match', 'order-1022', '503'],
    ['In doubt', 'Recover all', '', ''],
    ['Conflicts', 'last-writer-wins', 'ada', 'mochi'],
    ['menu-import', 'exclusive', '', ''],
  ])(
    'links from "%s" to its list and details, and fits a 360-pixel screen',
    async (link, inList, item, inDetails) => {
      await page.setViewportSize({ width: 360, height: 740 })
      await open('overview')
      for (const [name, text] of [
        ['', 'Longest-held locks'],
        [link, inList],
        [item, inDetails],
      ]) {
        if (name) await follow(name)
        if (text) await see(text)
        expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(360)
      }
    },
  )

  it('counts a transaction that is undecided and prepared only in another database', async () => {
    const { store, bank } = night
    const hang = failpoints.arm('two-phase.prepared', 'pause')
    await using twoPhase = twoPhaseOn(store, { participants: { shop: store, bank: bank.store } })
    const ended = twoPhase.run([store, bank.store], ([_, tx]) =>
      tx.execute('delete from payout where cents = 0'),
    )
    try {
      await hang.reached
      using server = await listen(handlerWith({ participants: { bank: bank.store } }))
      await page.goto(server.url)
      await follow('In doubt 2')
      await see('The coordinator has not decided')
    } finally {
      hang.disarm()
      await ended
    }
  })

  it('warns of an old transaction that holds locks in another database', async () => {
    await night.store.execute('update holdfast.holdfast_two_phase set decided_at_ms = decided_at_ms - 120000')
    await open('overview')
    await see('1 prepared transaction with locks.')
    using server = await listen(handlerWith())
    await page.goto(server.url)
    await see('0 prepared transactions with locks in this database.')
  })

  it('shows the causes that real libraries report', async () => {
    await open('overview')
    const causes = [
      'ECONNREFUSED',
      'column "tier"',
      'column "supplier"',
      'column "language"',
      'expected number',
    ]
    for (const cause of causes) await see(cause)
  })

  it('shows a consumer with its dead letters', async () => {
    await open('overview')
    await follow('mailer consumer of receipts')
    await see('expected number')
    await follow('Dead letters 540')
    await see('50 of 540')
  })

  it("highlights only the failed compensation in a saga's timeline", async () => {
    await open(`work?id=${night.orders.stuckCompensating[0]}`)
    await see('Began to compensate')
    expect(await page.locator('.timeline > li.bad > div > b').allTextContents()).toEqual([
      expect.stringMatching(/^Compensate /),
    ])
  })

  it('lists the leases of a scope', async () => {
    await open('locks')
    await page.getByText('inbox/mailer/receipts', { exact: true }).click()
    await see('Epoch')
  })

  it('keeps the filter and the page in the URL', async () => {
    const keys = () => page.locator('td.id').allTextContents()
    await open('dead-letters')
    await page.getByLabel('Topic', { exact: true }).selectOption('receipts')
    await see('50 of 540')
    const first = await keys()
    await follow('Next page')
    await page.reload()
    await see('50 of 540')
    expect(new Set([...first, ...(await keys())]).size).toBe(100)
    await page.getByLabel('Filter by key').fill('order-777')
    await page.keyboard.press('Enter')
    await expect.poll(keys).toEqual(['order-777'])
  })

  it('works by keyboard, in both themes', async () => {
    const background = () => page.evaluate('getComputedStyle(document.body).backgroundColor')
    await open('overview')
    await see('Longest-held locks')
    const light = await background()
    await page.emulateMedia({ colorScheme: 'dark' })
    expect(await background()).not.toBe(light)
    await page.keyboard.type('t?')
    expect(await background()).toBe(light)
    await see('Next row')
    await page.keyboard.press('Escape')
    await page.keyboard.type('gs')
    await see('refund-1')
    await page.keyboard.type('jjkx')
    await see('1 selected')
    await page.keyboard.press('Enter')
    await page.getByRole('region', { name: 'Timeline' }).waitFor()
  })

  it('keeps focus, draft and selection during an update, and shows stored HTML as text', async () => {
    const html = '<img src=x onerror=alert(1)>'
    await open('work')
    await page.getByLabel('Select refund-1').check()
    await page.getByLabel('Filter by id').fill('dra')
    await night.hf.saga('hostile', async (_, _input: string) => {}).start(night.hf, html, { id: html })
    await see(html)
    await page.keyboard.type('ft')
    expect(await page.getByLabel('Filter by id').inputValue()).toBe('draft')
    expect(await page.getByLabel('Select refund-1').isChecked()).toBe(true)
    await follow(html)
    await see(`"${html}"`)
    expect(await page.locator('img').count()).toBe(0)
    await expect(page.evaluate('document.body.innerHTML = "<b>"')).rejects.toThrow(/TrustedHTML/)
  })

  it('does not poll in a hidden tab', async () => {
    const setHidden = (value: boolean) =>
      page.evaluate(
        `Object.defineProperty(document, 'hidden', { value: ${value}, configurable: true }); document.dispatchEvent(new Event('visibilitychange'))`,
      )
    await page.clock.install()
    await open('overview')
    await page.waitForLoadState('networkidle')
    await see('Longest-held locks')
    await setHidden(true)
    await page.evaluate('window.calls = 0; window.fetch = () => new Promise(() => calls++); 0')
    await page.clock.runFor(120_000)
    expect(await page.evaluate('calls')).toBe(0)
    await setHidden(false)
    expect(await page.evaluate('calls')).toBe(5)
  })

  it('shows loading, an error, and stats that are out of date', async () => {
    const cut = deferred<void>()
    const disconnect = () => page.route(/read=overview/, (route) => cut.promise.then(() => route.abort()))
    await disconnect()
    await open('overview')
    await page.getByLabel('Loading').waitFor()
    cut.resolve()
    await see('Could not load this')
    await page.unrouteAll()
    await page.keyboard.press('r')
    await see('menu-import')
    await disconnect()
    await page.keyboard.press('r')
    await see('Not updated since')
    await see('menu-import')
  })

  it.each([
    ['no rows', {}],
    ['no tables', { isMigrated: false }],
  ])('explains a store with %s, behind a proxy that removes the path', async (_, options) => {
    await using empty = await freshStore('sqlite', options)
    using server = await listen(handlerWith({}, empty.store))
    using proxy = await listen(proxyTo(server.url))
    for (const view of [
      'outbox',
      'dead-letters',
      'work',
      'schedules',
      'kind?name=x',
      'locks',
      'two-phase',
      'replicas',
      'audit',
      'search?text=x',
    ]) {
      await page.goto(`${proxy.url}/${encodeURIComponent(view)}#/${view}`)
      await page.locator('.empty').first().waitFor()
      expect(await page.getByRole('alert').count()).toBe(0)
    }
  })

  it('disables actions if it is read-only, and removes the data when access is revoked', async () => {
    let actor = 'ada'
    using server = await listen(handlerWith({ readOnly: true, authorize: () => actor }))
    await page.goto(`${server.url}#/work?state=stuck`)
    await see('Read-only')
    expect(await button('Retry').isDisabled()).toBe(true)
    actor = ''
    await see('You do not have permission')
    expect(await page.getByText('order-').count()).toBe(0)
  })
})

describe('actions in the studio', () => {
  it('finds a stuck order, names the cause and retries it', async () => {
    const [id] = night.orders.stuckAfterPivot
    await findOrder(id)
    await page.getByRole('heading', { name: /^Step .* failed: connect ECONNREFUSED/ }).waitFor()
    await button('Retry').click()
    await confirm('Retry 1 saga')
    await expectOrder(id, 'delivered')
    await open('audit')
    await page
      .getByRole('row')
      .filter({ hasText: new RegExp(`work.retry.*${id}.*1 requested.*ada`) })
      .waitFor()
  })

  it('retries the dead letter for which an order waits', async () => {
    const [id] = night.orders.withoutCourier
    await open('work?waitsFor=reply')
    await button('Cancel all matching sagas').waitFor()
    expect(await button('Signal').count()).toBe(0)
    await findOrder(id)
    await page.getByRole('heading', { name: 'The command of step "deliver" is a dead letter' }).waitFor()
    await see('Blocked by a dead letter')
    expect(await button('Signal').count()).toBe(0)
    await follow('Show the dead letter')
    await see('All with this reason')
    await page.goBack()
    await button('Retry the message').click()
    expect(await page.locator('dialog pre').textContent()).toBe(`dispatch: ${id}`)
    await button('Retry 1 dead letter').click()
    expect(await page.locator('dialog .results li').textContent()).toContain(`requested dispatch: ${id}`)
    await expectOrder(id, 'delivered')
  })

  it('skips a step', async () => {
    const id = night.orders.stuckAfterPivot[1]
    await open(`work?id=${id}`)
    await button('Skip step').click()
    await button('Continue').click()
    await confirm('Skip step in 1 saga')
    await expectOrder(id, 'delivered')
    expect(await rowsIn(`tracking where order_id = '${id}' and says = 'confirmed'`)).toBe(1)
  })

  it('compensates the selected saga', async () => {
    const id = night.orders.stuckAfterPivot[2]
    await open('work?state=stuck')
    await page.getByLabel(`Select ${id}`).check()
    await button('Compensate').click()
    await page.getByLabel('I accept the risk').check()
    await confirm('Compensate 1 saga')
    await see('All 3 that match')
    await expectOrder(id, 'cancelled')
    expect(await rowsIn(`ledger where order_id = '${id}' and kind = 'refund'`)).toBe(1)
  })

  it.each([
    ['work?state=stuck', 'Retry', 3, 'sagas', 'stuckCompensating', 'cancelled'],
    ['work?waitsFor=retry', 'Cancel', 2, 'sagas', 'retrying', 'cancelled'],
    ['dead-letters?topic=dispatch', 'Retry', 2, 'dead letters', 'withoutCourier', 'delivered'],
  ] as const)(
    'applies a bulk action to every item that matches the filter %s (action: %s)',
    async (route, verb, count, noun, kind, status) => {
      await open(route)
      await button(verb === 'Cancel' ? `Cancel all matching ${noun}` : verb).click()
      await confirm(`${verb} ${count} ${noun}`, count)
      for (const id of night.orders[kind]) await expectOrder(id, status)
    },
  )

  it('signals a saga, and purges it after its end', async () => {
    await open('work?id=refund-1')
    await button('Signal').click()
    await page.getByLabel('Payload').fill('yes')
    await button('Continue').click()
    await see('not valid JSON')
    await page.getByLabel('Payload').fill('"yes"')
    await button('Continue').click()
    await confirm('Signal 1 saga')
    await button('Purge').click()
    expect(await rowsIn(`holdfast.holdfast_work where id = 'refund-1' and output = '"yes"'`)).toBe(1)
    await confirm('Purge 1 saga')
    expect(await rowsIn("holdfast.holdfast_work where id = 'refund-1'")).toBe(0)
  })

  it('requires a filter for a purge, shows the count first, and can stop between batches and resume', async () => {
    await open('dead-letters')
    await see('Select rows or set a filter')
    expect(await button('Purge').count()).toBe(0)
    await follow('totalCents')
    await button('Purge').click()
    await see('This applies to 540 dead letters')
    expect(await receipts()).toBe(540)
    const stopped = deferred<void>()
    await page.route(/do=act/, (route) => stopped.promise.then(() => route.continue()))
    await button('Purge 540 dead letters').click()
    await button('Stop').click()
    stopped.resolve()
    await see('Stopped:')
    await see(`Stopped: ${540 - (await receipts())} of 540`)
    expect(await receipts()).toBeGreaterThan(0)
    await confirm('Continue', 540)
    expect(await receipts()).toBe(0)
  })

  it('releases one lock, and all that match', async () => {
    const held = () =>
      night.store.query(
        "select name from holdfast.holdfast_lock where entries::text like '%back-office%' order by name",
      )
    await open('locks?search=menu-import')
    await button('Release').click()
    await confirm('Release 1 lock')
    expect(await held()).toEqual([{ name: 'daily-settlement' }, { name: 'price-list' }])
    await open('locks?search=back-office')
    await button('Release all that match').click()
    await confirm('Release 2 locks', 2)
    expect(await held()).toEqual([])
  })

  it('signs in to "holdfast studio" and recovers a transaction', async () => {
    using command = startCommand('--store', storeUrl, `bank=${night.bank.url}`)
    await page.goto((await command.address(0)).href)
    await follow('In doubt')
    expect(page.url()).not.toContain('token')
    await page.reload()
    expect(await rowsIn('pg_prepared_xacts')).toBe(1)
    await button('Recover').click()
    await confirm('Recover 1 transaction')
    expect(await rowsIn('pg_prepared_xacts')).toBe(0)
    expect(await night.bank.store.query('select cents from payout')).toEqual([{ cents: 4250 }])
    expect(await command.stop()).toBe(0)
  })
})

describe('the dialog of a retry', () => {
  const refuse = (message: string) =>
    Promise.reject(Object.assign(new Error(message), { final: true, outcome: 'not-applied' }))

  it('retries a failed job without asking for consent', async () => {
    await using fresh = await freshHoldfast('sqlite')
    const { hf } = fresh
    let isBroken = true
    const mail = hf.job('mail', () => (isBroken ? refuse('the mailbox is full') : 'sent'))
    const worker = hf.worker([mail])
    const job = await mail.start(hf, undefined, { id: 'mail-1' })
    await worker.drain()
    using server = await listen(createStudio(hf, { authorize: () => 'ada' }))
    await page.goto(`${server.url}#/work?id=mail-1`)
    await page.getByRole('heading', { name: /the mailbox is full/ }).waitFor()
    await button('Retry').click()
    await see('This applies to 1 job')
    expect(await page.locator('dialog input').count()).toBe(0)
    await confirm('Retry 1 job')
    isBroken = false
    await worker.drain()
    expect(await job.result()).toBe('sent')
  })

  it('requires consent for each repeated step, and asks again if a different first step is chosen', async () => {
    await using fresh = await freshHoldfast('sqlite')
    const { hf } = fresh
    const calls: string[] = []
    const order = hf.saga('order', async (s) => {
      for (const name of ['log in', 'check']) await s.step(name, () => calls.push(name))
      await s.step('reserve', () => calls.push('reserve'), { compensate: () => calls.push('release') })
      await s.step('mail', () => calls.push('mail'))
      await s.step('charge', () => calls.includes('release') || refuse('the card was declined'))
    })
    const worker = hf.worker([order])
    const handle = await order.start(hf, undefined, { id: 'order-17' })
    await worker.drain()
    const before = calls.length
    using server = await listen(createStudio(hf, { authorize: () => 'ada' }))
    await page.goto(`${server.url}#/work?id=order-17`)
    const consent = (step: string) => page.getByLabel(`I have checked “${step}”`)

    await button('Retry').click()
    await consent('mail').waitFor()
    expect(await page.locator('dialog').textContent()).not.toContain('--accept-repeat')
    expect(await button('Retry 1 saga').count()).toBe(0)
    await consent('mail').check()
    await button('Retry 1 saga').waitFor()

    await page.getByLabel('First step to rerun').selectOption('check')
    await consent('check').check()
    expect(await consent('mail').isChecked()).toBe(false)
    await page.getByText('Counting…').waitFor({ state: 'detached' })
    expect(await button('Retry 1 saga').count()).toBe(0)
    await consent('mail').check()
    await see('Check these effects first')
    await confirm('Retry 1 saga')
    await worker.drain()
    expect([await handle.state(), calls.slice(before)]).toEqual(['completed', ['check', 'reserve', 'mail']])
  })
})

describe('jobs in the studio', () => {
  async function openJobs(options: Partial<StudioOptions> = {}) {
    const fresh = await freshHoldfast('sqlite')
    const { hf } = fresh
    const mail = hf.job(
      'mail',
      ({ to }: { to: string }, { attempt }) => {
        if (to === 'acme') throw new Error(`mailbox ${attempt} is full`)
      },
      { key: ({ to }) => to, concurrency: 3, retry: { maxAttempts: 2, initialDelayMs: 1, maxDelayMs: 1 } },
    )
    const worker = hf.worker([mail, hf.cron('sweep', DISTANT_CRON, () => {})])
    const failing = await mail.start(hf, { to: 'acme' }, { id: 'mail-1' })
    await mail.start(hf, { to: 'bob' }, { id: 'mail-2' })
    const later = await mail.start(hf, { to: 'cy' }, { id: 'mail-3', delayMs: 3_600_000 })
    await expect.poll(() => worker.drain().then(() => failing.state())).toBe('failed')
    const server = await listen(createStudio(hf, { authorize: () => 'ada', ...options }))
    onTestFinished(async () => {
      server[Symbol.dispose]()
      await fresh[Symbol.asyncDispose]()
    })
    await page.goto(server.url)
    return { hf, worker, later }
  }
  const region = (name: string) => page.getByRole('region', { name, exact: true })

  it('links from a count to its list, and runs a delayed job now', async () => {
    const { worker, later } = await openJobs()
    await region('Work')
      .getByRole('row', { name: /mail job · 3 at once.* 1 handled, 1 retried, 1 failed/ })
      .waitFor()
    await follow('1 scheduled in mail')
    const row = page.getByRole('row', { name: /mail-3 Scheduled cy {"to":"cy"}.* in \d+ min/ })
    await row.getByRole('button', { name: 'Run now' }).click()
    await confirm('Run 1 job')
    await worker.drain()
    expect(await later.state()).toBe('completed')
  })

  it('finds the job of a customer, and shows each attempt before the collapsed stack trace', async () => {
    await openJobs()
    await page.getByLabel('Find a job').fill('acme')
    await page.keyboard.press('Enter')
    await follow('mail-1')
    for (const attempt of [1, 2]) await region('Attempts').getByText(`Mailbox ${attempt} is full`).waitFor()
    expect(await page.locator('main h2').allTextContents()).toEqual(['Actions', 'Attempts', 'Error', 'Input'])
    expect(await region('Error').innerText()).toMatch(/browser\.test\.ts.*frames of Holdfast/s)
    expect(await region('Error').innerText()).not.toContain('/src/')
  })

  it('shows a kind with its charts, causes and list, and pauses and resumes it', async () => {
    const { hf } = await openJobs()
    await region('Work').getByRole('link', { name: /^mail/ }).click()
    await region('Failures').getByText('mailbox 2 is full').waitFor()
    await expect.poll(() => page.locator('.plot canvas').count()).toBe(4)
    expect((await page.getByRole('navigation').innerText()).match(/[A-Z][a-z ]*[a-z]/g)).toEqual([
      'Overview',
      'Jobs',
      'Schedules',
      'Audit log',
    ])
    await see('3 of 3 jobs')
    expect(await page.locator('.problem').count()).toBe(1)
    await button('Pause').click()
    await confirm('Pause 1 kind')
    expect(await createAdmin(hf).workers()).toMatchObject([{ name: 'mail', pausedBy: 'ada' }, {}])
    await button('Resume').click()
    await confirm('Resume 1 kind')
    await button('Pause').waitFor()
  })

  it('estimates when a backlog will be cleared, and shows the value under the pointer', async () => {
    const { hf } = await openJobs()
    await hf.transaction(async (tx) => {
      await tx.execute('delete from holdfast_history')
      const last = Math.floor(Date.now() / 60_000)
      for (let ago = 0; ago <= 30; ago++)
        for (const scope of ['', 'work/mail'])
          await tx.execute(sql`insert into holdfast_history (at_ms, scope, handled, retried, failed, longest_wait, backlog)
            values (${(last - ago) * 60_000}, ${scope}, 1000, 0, 0, 0, ${50_000 + 1_000 * ago})`)
    })
    await region('Work')
      .getByRole('row', { name: /mail.*↓ 50,000 gone in 50 min/ })
      .getByRole('link', { name: /^mail/ })
      .click()
    await see('The backlog of 50,000 will be cleared in 50 min at the current rate.')
    await page
      .locator('.plot .u-over')
      .first()
      .hover({ position: { x: 1, y: 20 } })
    await see(/^80,000 at \d\d:\d\d$/)
  })

  it('shows a schedule without the word saga, and pauses, resumes and runs it', async () => {
    const { worker } = await openJobs()
    await region('Work')
      .getByRole('link', { name: /^sweep/ })
      .click()
    await region('History').getByText('Nothing yet').waitFor()
    for (const [name, verb] of [
      ['Pause', 'Pause'],
      ['Resume', 'Resume'],
      ['Run now', 'Run'],
    ] as const) {
      await region('Schedules').getByRole('button', { name }).click()
      await confirm(`${verb} 1 schedule`)
    }
    await worker.drain()
    await see('1 of 1 run.')
    await region('List').getByRole('link', { name: 'sweep@' }).click()
    await region('Attempts').getByText('succeeded').waitFor()
    expect(await page.locator('main > :not(.breadcrumb)').allInnerTexts()).not.toContainEqual(
      expect.stringMatching(/saga/i),
    )
  })

  it('never shows the word "saga" in text or in a URL', async () => {
    await openJobs()
    const expectNoSaga = async (sign: string) => {
      await see(sign)
      const links = await page.locator('a').evaluateAll((all) => all.map((link) => link.getAttribute('href')))
      expect([await page.title(), await page.locator('body').innerText(), ...links].join('\n')).not.toMatch(
        /saga/i,
      )
    }
    await expectNoSaga('mailbox 2 is full')
    await region('Work').getByRole('link', { name: /^mail/ }).click()
    await button('Pause').click()
    await expectNoSaga('This applies to 1 kind')
    await confirm('Pause 1 kind')
    await follow('mail-1')
    await button('Retry').click()
    await expectNoSaga('This applies to 1 job')
    await confirm('Retry 1 job')
    await page.getByRole('navigation').getByRole('link', { name: 'Audit log' }).click()
    await expectNoSaga('work.retry')
    await page.getByRole('navigation').getByRole('link', { name: 'Jobs' }).click()
    await expectNoSaga('mail-2')
  })

  it('hides inputs and errors, and runs nothing if it is read-only', async () => {
    await openJobs({ readOnly: true, redact: () => undefined })
    await region('Work').getByRole('link', { name: /^mail/ }).click()
    await see('3 of 3 jobs')
    expect(await page.locator('main button:enabled').count()).toBe(0)
    expect(await page.locator('main').innerText()).not.toMatch(/"to"|is full/)
    await follow('mail-1')
    await region('Attempts').getByText('The message is hidden').first().waitFor()
  })
})

it('hides two-phase commit and replicas until the store has used them', async () => {
  const links = page.getByRole('link', { name: /Two-phase|Replicas|In doubt|Conflicts/ })
  await open('overview')
  for (const name of ['Two-phase', 'Replicas'])
    await page.getByRole('navigation').getByRole('link', { name }).waitFor()
  await using fresh = await freshStore('sqlite')
  using server = await listen(express().use(handlerWith({}, fresh.store)))
  await page.goto(server.url)
  await page.locator('.tiles').waitFor()
  expect(await links.count()).toBe(0)
})
