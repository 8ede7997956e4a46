export type Labels = Readonly<Record<string, string>>

/**
 * Stores one value per label combination of a metric. After `max` combinations, all new combinations share
 * the series `overflow="true"`.
 */
export class SeriesSet<Value> {
  readonly #series = new Map<string, { readonly labels: Labels; value: Value }>()
  readonly #max: number
  readonly #initial: () => Value

  constructor(max: number, initial: () => Value) {
    this.#max = max
    this.#initial = initial
  }

  of(labels: Labels): { value: Value } {
    const key = JSON.stringify(labels)
    const known = this.#series.get(key)
    if (known !== undefined) return known
    if (this.#series.size >= this.#max && labels !== OVERFLOW) return this.of(OVERFLOW)
    const series = { labels, value: this.#initial() }
    this.#series.set(key, series)
    return series
  }

  delete(labels: Labels): void {
    this.#series.delete(JSON.stringify(labels))
  }

  all(): { readonly labels: Labels; value: Value }[] {
    return [...this.#series.values()]
  }
}

const OVERFLOW: Labels = { overflow: 'true' }
