import { randomUUID } from 'node:crypto'
import { LONG_WAIT_MS } from '#support/time/limits'
import { parseJsonOr } from '../../../src/core/validation/json.ts'
import { STEP_HEADERS } from '../../../src/participant/http/wire.ts'
import type { StepPhase } from '../../../src/participant/step.ts'

/** The state that the service under test stores for each account. See ../participant.ts. */
export interface Account {
  readonly balance: number
  readonly held: number
  /** The number of applied `do` and `confirm` calls, minus the number of applied `compensate` calls. */
  readonly applied: number
}

interface AccountInput {
  readonly account: string
  readonly amount: number
  /** Makes the step fail after its writes. `refuse` causes a refusal, and `fail` an unexpected error. */
  readonly outcome?: 'refuse' | 'fail'
}

export interface ConformanceResponse {
  readonly status: number
  // biome-ignore lint/suspicious/noExplicitAny: untrusted JSON, which the checks inspect field by field
  readonly body: any
  readonly repeated: boolean
  readonly contentType: string
}

/** Sends the calls of one saga. It uses plain `fetch`, so that the checks do not depend on `callStep`. */
export class ConformanceClient {
  readonly #url: string
  readonly account = `acc-${randomUUID()}`
  readonly saga = `conformance/${randomUUID()}`

  constructor(url: string) {
    this.#url = url.replace(/\/+$/, '')
  }

  call(
    phase: StepPhase,
    options: { step?: string; saga?: string; epoch?: bigint; input?: Partial<AccountInput> } = {},
  ): Promise<ConformanceResponse> {
    const { step = 'a', saga = this.saga, epoch = 1n, input = {} } = options
    return this.send({
      headers: {
        [STEP_HEADERS.saga]: saga,
        [STEP_HEADERS.step]: step,
        [STEP_HEADERS.phase]: phase,
        [STEP_HEADERS.epoch]: `${epoch}`,
      },
      body: JSON.stringify({ account: this.account, amount: 10, ...input }),
    })
  }

  async send(request: {
    readonly headers: Readonly<Record<string, string>>
    readonly body: string
  }): Promise<ConformanceResponse> {
    const response = await fetch(`${this.#url}/step`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...request.headers },
      body: request.body,
      signal: AbortSignal.timeout(LONG_WAIT_MS),
    })
    return {
      status: response.status,
      body: parseJsonOr(await response.text(), undefined),
      repeated: response.headers.get(STEP_HEADERS.repeated) === 'true',
      contentType: response.headers.get('content-type') ?? '',
    }
  }

  async readAccount(account = this.account): Promise<Account> {
    const response = await fetch(`${this.#url}/accounts/${encodeURIComponent(account)}`, {
      signal: AbortSignal.timeout(LONG_WAIT_MS),
    })
    if (response.status !== 200)
      throw new Error(`GET /accounts/…: expected status 200, got ${response.status}`)
    return (await response.json()) as Account
  }
}
