/** The world outside the database: a provider with idempotency keys, and the network to the participant. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { toNodeHandler } from 'holdfast/http'
import type { Ledger } from './ledger.ts'
import type { Condition } from './plan.ts'

export interface Call {
  readonly subject: string
  readonly step: string
  readonly fails: string
  readonly isHeavy?: boolean
  /** A call without an effect only asks for something. Its caller holds a transaction. */
  readonly effect?: { readonly phase: string; readonly key: string; readonly caller: string }
}

/** The time for which a slow answer keeps a transaction waiting. Plain steps wait until the condition ends. */
const SLOW_MS = 2_500

export class OtherServices {
  condition: Condition = 'healthy'
  /** Undefined while the web process is down. */
  participant: ((request: Request) => Promise<Response>) | undefined
  /** While it is set, it collects the jobs that encode, and keeps them running. */
  encoding: Set<string> | undefined
  readonly #ledger: Ledger
  readonly #seen = new Set<string>()
  readonly #server = createServer(toNodeHandler((request) => this.#serve(request)))

  constructor(ledger: Ledger) {
    this.#ledger = ledger
    this.#server.keepAliveTimeout = 0 // closing an idle connection can fail a call without the ledger's knowledge
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  async start(): Promise<void> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
  }

  stop(): void {
    this.condition = 'healthy'
    this.#server.close().closeAllConnections()
  }

  async #serve(request: Request): Promise<Response> {
    const call = (await request.clone().json()) as Call
    const atMs = this.#ledger.now()
    const response = await this.#answer(call, request)
    const answers = this.#ledger.answers.get(call.subject) ?? []
    answers.push({ step: call.step, status: response.status, atMs })
    this.#ledger.answers.set(call.subject, answers)
    return response
  }

  async #answer(call: Call, request: Request): Promise<Response> {
    if (call.step === 'encode') {
      const { encoding } = this
      encoding?.add(call.subject)
      while (encoding && this.encoding === encoding) await sleep(20)
      return new Response()
    }
    const { condition, participant } = this
    const fails = request.headers.get('holdfast-phase') === 'compensate' ? 'never' : call.fails
    if (condition === 'outage' || participant === undefined) return new Response('down', { status: 503 })
    if (condition === 'errors' || (fails === 'once' && this.#isFirst(`attempt ${call.subject} ${call.step}`)))
      return new Response('an error', { status: 500 })
    const response = request.url.endsWith('/participant') ? await participant(request) : this.#apply(call)
    const endMs = performance.now() + (call.effect ? Number.POSITIVE_INFINITY : SLOW_MS)
    while (call.isHeavy && this.condition === 'slow' && performance.now() < endMs) await sleep(50)
    const isLost = condition === 'lost replies' || fails === 'lost'
    if (condition === 'lost replies' && call.effect)
      this.#ledger.situations.add('the reply to an effect is lost')
    return isLost ? new Response('the reply is lost', { status: 500 }) : response
  }

  /** Like a payment provider, it refunds only what was charged, and ignores a charge after its refund. */
  #apply({ subject, step, fails, effect }: Call): Response {
    if (fails === 'refused') return new Response('refused', { status: 409 })
    if (effect === undefined || !this.#isFirst(effect.key)) return new Response()
    const { phase, caller } = effect
    const has = (other: string) => this.#seen.has(`${other} ${caller} ${step}`)
    if (phase === 'do' ? !has('compensate') : has('do'))
      this.#ledger.externalEffects.push({ subject, step, phase, key: effect.key, atMs: this.#ledger.now() })
    this.#seen.add(`${phase} ${caller} ${step}`)
    return new Response()
  }

  #isFirst(key: string): boolean {
    return !this.#seen.has(key) && Boolean(this.#seen.add(key))
  }
}
