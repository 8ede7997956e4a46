import pg from 'pg'
import { onTestFinished, vi } from 'vitest'
import { PIPELINED_CONTROL } from '../../../src/store/sql/pipelined-control.ts'

/** Collects the text of each round trip that this process makes to PostgreSQL, until the test ends. */
export function recordRoundTrips(): string[] {
  const texts: string[] = []
  const query = pg.Client.prototype.query as (...given: unknown[]) => void
  const spy = vi.spyOn(pg.Client.prototype, 'query').mockImplementation(function (this: pg.Client, ...given) {
    const all = [...(Object(given[0])[PIPELINED_CONTROL]?.ahead ?? []), given[0]]
    texts.push(all.map((one) => one.text ?? one).join('; '))
    return query.apply(this, given)
  })
  onTestFinished(() => spy.mockRestore())
  return texts
}
