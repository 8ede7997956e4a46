/** The jobs of stress.fault.test.ts. They record their attempts in a file, which all processes share. */
import { appendFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Holdfast, type JobContext, type OwnTransaction, sql } from 'holdfast'

export type Entry =
  | { readonly event: 'begin'; readonly pid: number; readonly n: number; readonly idempotencyKey: string }
  | { readonly event: 'end'; readonly pid: number; readonly n: number }
  | { readonly event: 'killed'; readonly pid: number }

export const LIMIT = 6
export const kindOf = (n: number) =>
  (['plain', 'limited', 'keyed'] as const)[n % 3] as 'plain' | 'limited' | 'keyed'
export const keyOf = (n: number): string => `customer-${n % 37}`
export const failsOnce = (n: number): boolean => n % 25 === 1
export const writes = (n: number): boolean => n % 7 === 0

export function record(ledger: string, entry: Entry): void {
  appendFileSync(ledger, `${JSON.stringify(entry)}\n`)
}

export function defineJobs(hf: Holdfast<OwnTransaction>, ledger: string) {
  const { pid } = process
  async function work(n: number, { attempt, idempotencyKey, transaction }: JobContext<OwnTransaction>) {
    record(ledger, { event: 'begin', pid, n, idempotencyKey })
    try {
      if (writes(n)) await transaction('write', (tx) => tx.execute(sql`insert into effect values (${n})`))
      if (n % 4 === 0) await sleep(n % 100 === 0 ? 300 : 5)
      if (failsOnce(n) && attempt === 1) throw new Error('the first attempt fails')
      return n * 2
    } finally {
      record(ledger, { event: 'end', pid, n })
    }
  }
  return {
    plain: hf.job('plain', work),
    limited: hf.job('limited', work, { concurrency: LIMIT }),
    keyed: hf.job('keyed', work, { key: keyOf, concurrencyPerKey: 1 }),
  }
}
