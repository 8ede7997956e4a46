import type { Sample } from './report.ts'

/** Runs `work` in `clients` concurrent loops for `durationMs`. Returns the completed calls per second. */
export async function perSecond(
  clients: number,
  durationMs: number,
  work: (client: number, n: number) => Promise<unknown>,
): Promise<number> {
  const began = performance.now()
  let done = 0
  await Promise.all(
    Array.from({ length: clients }, async (_, client) => {
      while (performance.now() - began < durationMs) {
        await work(client, done)
        done++
      }
    }),
  )
  return (done / (performance.now() - began)) * 1000
}

/**
 * Returns the average throughput of each variant. The variants take turns, so that changes in the machine's
 * speed affect them equally.
 */
export async function sampleByTurns(
  variants: Readonly<Record<string, () => Promise<unknown>>>,
  { clients, turns, durationMs }: { clients: number; turns: number; durationMs: number },
  { metric, unit }: Pick<Sample, 'metric' | 'unit'>,
  progress: (text: string) => void,
): Promise<Sample[]> {
  const sums = new Map<string, number>()
  for (let turn = 0; turn < turns; turn++) {
    for (const [system, variant] of Object.entries(variants)) {
      const value = await perSecond(clients, durationMs / turns, variant)
      sums.set(system, (sums.get(system) ?? 0) + value / turns)
    }
  }
  for (const [system, value] of sums) progress(`${metric}: ${system}: ${value.toFixed(0)}/s`)
  return [...sums].map(([system, value]) => ({ system, metric, unit, value }))
}

/** Runs `sampleByTurns` with 1 client and with 16 clients, and reports each as a separate metric. */
export async function sampleOneAndMany(
  variants: Readonly<Record<string, () => Promise<unknown>>>,
  { name, unit, only }: { name: string; unit: string; only?: string | undefined },
  plan: { turns: number; durationMs: number },
  progress: (text: string) => void,
): Promise<Sample[]> {
  const samples: Sample[] = []
  for (const clients of [1, MANY]) {
    const metric = `${name}, ${clients} at a time`
    if (only !== undefined && !metric.includes(only)) continue
    samples.push(...(await sampleByTurns(variants, { clients, ...plan }, { metric, unit }, progress)))
  }
  return samples
}

export const MANY = 16

/** Waits until `condition` is true, or throws after `deadlineMs`. */
export async function until(what: string, condition: () => boolean, deadlineMs: number): Promise<void> {
  const deadline = performance.now() + deadlineMs
  while (!condition()) {
    if (performance.now() > deadline) throw new Error(`timed out after ${deadlineMs} ms waiting for ${what}`)
    await new Promise((resolve) => setTimeout(resolve, 1))
  }
}

/** Counts the deliveries of each numbered message, to detect losses and duplicates. */
export class Ledger {
  readonly #seen = new Map<number, number>()

  record(n: number): void {
    this.#seen.set(n, (this.#seen.get(n) ?? 0) + 1)
  }

  get distinct(): number {
    return this.#seen.size
  }

  audit(sent: number): { lost: number; duplicated: number } {
    let duplicated = 0
    for (const times of this.#seen.values()) duplicated += times - 1
    return { lost: sent - this.#seen.size, duplicated }
  }
}
