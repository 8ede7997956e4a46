import type { Anomaly, Verdict } from './verdict.ts'

const EXAMPLES_MAX = 16

/** Keeps the first anomalies of each type and counts the rest. */
export class AnomalyExamples {
  readonly #anomalies: Anomaly[] = []
  readonly #counts = new Map<string, number>()

  /** Calls `describe` only if the anomaly is kept, because formatting a large read is expensive. */
  add(type: string, describe: () => Omit<Anomaly, 'type'>): void {
    const count = (this.#counts.get(type) ?? 0) + 1
    this.#counts.set(type, count)
    if (count <= EXAMPLES_MAX) this.#anomalies.push({ type, ...describe() })
  }

  /** Returns the verdict. If the check could not decide, pass the reason in `unknown`. */
  conclude(unknown: string | undefined): Omit<Verdict, 'operations'> {
    const anomalies = this.#anomalies
    if (anomalies.length === 0 && unknown !== undefined)
      return { verdict: 'unknown', anomalies, reason: unknown }
    const totals = [...this.#counts].filter(([, n]) => n > EXAMPLES_MAX).map(([type, n]) => `${n} ${type}`)
    const reason =
      totals.length > 0
        ? `found ${totals.join(', ')}; only the first ${EXAMPLES_MAX} of each type are listed`
        : undefined
    return {
      verdict: anomalies.length > 0 ? 'invalid' : 'valid',
      anomalies,
      ...(reason === undefined ? {} : { reason }),
    }
  }
}
