/** Writes metrics in the Prometheus text format, version 0.0.4. */
import { type Labels, SeriesSet } from './series.ts'

export class Registry {
  readonly #maxSeries: number
  readonly #printers: (() => string)[] = []

  constructor(maxSeries: number) {
    this.#maxSeries = maxSeries
  }

  counter(name: string, help: string): (labels: Labels, amount?: number) => void {
    const set = new SeriesSet(this.#maxSeries, () => 0)
    this.#printers.push(() => printFamily({ name, help, type: 'counter' }, set.all()))
    return (labels, amount = 1) => {
      set.of(labels).value += amount
    }
  }

  histogram(name: string, help: string, bounds: readonly number[]): (labels: Labels, value: number) => void {
    const set = new SeriesSet(this.#maxSeries, () => ({
      sum: 0,
      count: 0,
      buckets: bounds.map((bound) => ({ bound, count: 0 })),
    }))
    this.#printers.push(() => {
      const samples = set.all().flatMap(({ labels, value }) => [
        ...[...value.buckets, { bound: '+Inf', count: value.count }].map(({ bound, count }) => ({
          suffix: '_bucket',
          labels: { ...labels, le: String(bound) },
          value: count,
        })),
        { suffix: '_sum', labels, value: value.sum },
        { suffix: '_count', labels, value: value.count },
      ])
      return printFamily({ name, help, type: 'histogram' }, samples)
    })
    return (labels, value) => {
      const series = set.of(labels).value
      series.sum += value
      series.count += 1
      for (const bucket of series.buckets) if (value <= bucket.bound) bucket.count += 1
    }
  }

  print(): string {
    return this.#printers.map((print) => print()).join('')
  }
}

export function printFamily(
  { name, help, type }: { readonly name: string; readonly help: string; readonly type: string },
  samples: readonly { readonly suffix?: string; readonly labels: Labels; readonly value: number }[],
): string {
  const lines = samples.map(
    ({ suffix = '', labels, value }) => `${name}${suffix}${printLabels(labels)} ${value}\n`,
  )
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`
}

function printLabels(labels: Labels): string {
  const pairs = Object.entries(labels).map(
    ([name, value]) => `${name}="${String(value).replace(/["\\]/g, '\\$&').replaceAll('\n', '\\n')}"`,
  )
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`
}
