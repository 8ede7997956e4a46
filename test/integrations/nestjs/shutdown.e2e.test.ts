/** NestJS stops the worker before it waits for its open requests, although a request may be waiting for that worker. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { setImmediate } from 'node:timers/promises'
import { NestFactory } from '@nestjs/core'
import type { Holdfast } from 'holdfast'
import { HoldfastModule, type HoldfastModuleOptions } from 'holdfast/nestjs'
import { expect, it, onTestFinished } from 'vitest'
import { openHoldfast } from '#support/database/open-holdfast'
import { freshHoldfast } from '#support/fresh-holdfast'
import { deferred } from '../../../src/core/time/deferred.ts'

const defineBooking = <Tx>(hf: Holdfast<Tx>, reserve: () => unknown) =>
  hf.saga('booking', async (s, needsPayment: boolean) => {
    await s.step('reserve', reserve)
    await (needsPayment ? s.receive('paid') : s.step('confirm', () => {}))
    return 'booked'
  })

/** Serves a route that waits for a saga, whose first step ends after `reserved`. The path is the saga's id. */
async function serveBookings(options: Partial<HoldfastModuleOptions> = {}) {
  const fresh = await freshHoldfast('postgres')
  onTestFinished(async () => fresh[Symbol.asyncDispose]())
  const { hf } = fresh
  const [entered, reserved] = [deferred<void>(), deferred<void>()]
  const booking = defineBooking(hf, () => {
    entered.resolve()
    return reserved.promise
  })
  const providers = [{ provide: 'bookings', useValue: { booking } }]
  const root = { module: class App {}, imports: [HoldfastModule.forRoot({ hf, ...options })], providers }
  const app = await NestFactory.create(root, { logger: false })
  app.use(async (request: IncomingMessage, response: ServerResponse) => {
    const result = booking.run(request.url === '/unpaid', { id: String(request.url) })
    response.setHeader('connection', 'close')
    response.end(await result.catch(({ code, outcome }) => `${code} ${outcome}`))
  })
  await app.listen(0, '127.0.0.1')
  const origin = await app.getUrl()
  return {
    app,
    url: fresh.url,
    entered,
    reserved,
    book: async (path: string) => (await fetch(origin + path)).text(),
  }
}

it('finishes the saga of a waiting request before the only instance stops its worker', async () => {
  const { app, entered, reserved, book } = await serveBookings()
  const response = book('/')
  await entered.promise
  const closed = app.close()
  await setImmediate() // lets the shutdown reach the module
  reserved.resolve()
  expect(await response).toBe('booked')
  await closed
})

it('ends the waits that no worker finishes, so that the only instance can shut down', async () => {
  const { app, entered, reserved, book } = await serveBookings({ drainTimeoutMs: 400 })
  reserved.resolve()
  const early = book('/unpaid')
  await entered.promise
  let late: Promise<string> | undefined
  // Terminus delays the shutdown in this hook, so requests keep arriving after the worker has stopped.
  app.get('bookings').beforeApplicationShutdown = () => {
    late = book('/')
    return late
  }
  await app.close()
  expect([await early, await late]).toEqual(Array(2).fill('WAIT_TIMEOUT unknown'))
})

it('lets another instance finish the saga of a request that outlasts its own worker', async () => {
  const { app, url, entered, reserved, book } = await serveBookings()
  reserved.resolve()
  const response = book('/unpaid')
  await entered.promise
  const other = openHoldfast(url)
  onTestFinished(() => other.close())
  app.get('bookings').beforeApplicationShutdown = async () => {
    const booking = defineBooking(other, () => {})
    await other.worker([booking]).start()
    await booking.get('/unpaid').signal('paid')
  }
  await app.close()
  expect(await response).toBe('booked')
})
