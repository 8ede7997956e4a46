import { canonicalJson } from '../../../src/core/validation/json.ts'
import type { Account, ConformanceClient, ConformanceResponse } from './client.ts'

export function expectSameJson(subject: string, got: unknown, want: unknown): void {
  const [g, w] = [canonicalJson(got ?? null), canonicalJson(want ?? null)]
  if (g !== w) throw new Error(`${subject}: expected ${w}, got ${g}`)
}

export async function expectAccount(client: ConformanceClient, want: Account): Promise<void> {
  const { balance, held, applied } = await client.readAccount()
  expectSameJson('the account', { balance, held, applied }, want)
}

export function expectStepResult(
  subject: string,
  answer: ConformanceResponse,
  result: unknown,
  repeated: boolean,
): void {
  expectSameJson(`${subject}: the status`, answer.status, 200)
  expectSameJson(`${subject}: the body`, answer.body, { result })
  expectSameJson(`${subject}: the header holdfast-repeated`, answer.repeated, repeated)
}

export function expectError(
  subject: string,
  answer: ConformanceResponse,
  status: number,
  code: string,
): void {
  expectSameJson(`${subject}: the status`, answer.status, status)
  expectSameJson(`${subject}: error.code`, answer.body?.error?.code, code)
  if (typeof answer.body.error.message !== 'string')
    throw new Error(`${subject}: error.message is not a string`)
  if (!/^application\/json\b/i.test(answer.contentType))
    throw new Error(`${subject}: expected content type application/json, got "${answer.contentType}"`)
}

export function expectServerError(subject: string, answer: ConformanceResponse): void {
  if (answer.status < 500 || answer.status > 599)
    throw new Error(`${subject}: expected a status from 500 to 599, got ${answer.status}`)
}
