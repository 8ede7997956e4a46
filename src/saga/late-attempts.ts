/**
 * Attempts that a run left behind when it lost its lease. If the saga continues in the same process, the next run waits for them
 * instead of starting a second attempt at the same time.
 */
const KEEP_MS = 600_000

const attempts = new Map<string, Promise<unknown>>()

const keyOf = (incarnation: number, position: string): string => `${incarnation}/${position}`

export function keepAttempt(incarnation: number, position: string, attempt: Promise<unknown>): void {
  const key = keyOf(incarnation, position)
  attempts.set(key, attempt)
  setTimeout(() => {
    if (attempts.get(key) === attempt) attempts.delete(key)
  }, KEEP_MS).unref()
}

/** Returns the attempt only once. */
export function takeAttempt(incarnation: number, position: string): Promise<unknown> | undefined {
  const key = keyOf(incarnation, position)
  const attempt = attempts.get(key)
  attempts.delete(key)
  return attempt
}

/** Attempts that ignore their signal and still run. They outlive their run, which may be parked until its next retry. */
const abandoned = new Map<string, Set<Promise<unknown>>>()

/** An attempt that has not ended after this time is forgotten. */
const ABANDONED_MS = 86_400_000

export function abandonAttempt(incarnation: number, position: string, attempt: Promise<unknown>): void {
  const key = keyOf(incarnation, position)
  abandoned.set(key, (abandoned.get(key) ?? new Set<Promise<unknown>>()).add(attempt))
  const forget = (): void => {
    clearTimeout(timer)
    const running = abandoned.get(key)
    if (running?.delete(attempt) && running.size === 0) abandoned.delete(key)
  }
  const timer = setTimeout(forget, ABANDONED_MS).unref()
  attempt.then(forget, forget)
}

export function abandonedAttempts(incarnation: number, position: string): Promise<unknown>[] {
  return [...(abandoned.get(keyOf(incarnation, position)) ?? [])]
}
