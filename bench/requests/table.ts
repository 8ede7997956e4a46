/** The table of the performance page. Each ratio is computed from the printed rates, so that a reader can check it. */
import type { BenchRow } from '../lib/report.ts'
import type { Case } from './cases.ts'
import type { LibraryName } from './libraries.ts'

export const PLACES = ['nearby', 'distant'] as const
export type Place = (typeof PLACES)[number]

const TITLES: Readonly<Record<Case, string>> = {
  transaction: 'a transaction with one insert',
  transfer: 'a transfer with `lockRows`',
  once: '`hf.once` with a write and an event',
  versioned: '`updateVersioned` of a text, without `tx`',
  'versioned in tx': 'the same inside a transaction',
}

const HEAD = [
  'request',
  'library',
  'per second, nearby',
  'ratio',
  'µs in Node',
  'µs in PostgreSQL',
  'per second, 5 ms away',
  'ratio',
]

export function markdownTable(
  rows: readonly BenchRow[],
  measured: readonly (readonly [Case, LibraryName])[],
): string {
  const body = measured.map(([request, library], i) => {
    const cell = (metric: string) => {
      const [own, byHand] = figuresOf(rows, `${request}, ${metric}`, library)
      return `${own.toLocaleString('en')} (${byHand.toLocaleString('en')})`
    }
    const rates = (place: Place) => [cell(place), ratioOf(rows, request, place, library).toFixed(2)]
    return [
      request === measured[i - 1]?.[0] ? '' : TITLES[request],
      library.replace('pg', '`pg`'),
      ...rates('nearby'),
      cell('nearby: CPU of Node'),
      cell('nearby: CPU of PostgreSQL'),
      ...rates('distant'),
    ]
  })
  const lines = [HEAD, HEAD.map(() => '---'), ...body].map((cells) => `| ${cells.join(' | ')} |`)
  return lines.join('\n').replaceAll('|  |', '| |')
}

/** Holdfast's rate, divided by that of the hand-written code. */
export function ratioOf(
  rows: readonly BenchRow[],
  request: Case,
  place: Place,
  library: LibraryName,
): number {
  const [own, byHand] = figuresOf(rows, `${request}, ${place}`, library)
  return own / byHand
}

/** Returns the medians of Holdfast and of the hand-written code, with three significant digits. */
function figuresOf(rows: readonly BenchRow[], metric: string, library: LibraryName): [number, number] {
  const figureOf = (code: string) => {
    const row = rows.find((one) => one.metric === metric && one.system === `${code} (${library})`)
    return Number(row?.median.toPrecision(3))
  }
  return [figureOf('holdfast'), figureOf('by hand')]
}
