import pg from 'pg'
import { onTestFinished, vi } from 'vitest'

/** Collects the text of each round trip that this process makes to PostgreSQL, until the test ends. */
export function recordRoundTrips(): string[] {
  const texts: string[] = []
  const query = pg.Client.prototype.query as (...given: unknown[]) => void
  const spy = vi.spyOn(pg.Client.prototype, 'query').mockImplementation(function (this: pg.Client, ...given) {
    const [statement] = given as unknown as [string | { text: string }]
    texts.push(typeof statement === 'string' ? statement : statement.text)
    return query.apply(this, given)
  })
  onTestFinished(() => spy.mockRestore())
  return texts
}
