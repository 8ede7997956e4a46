/**
 * Compares the final state of the sites with their logs of committed operations. The audit does not use
 * version vectors or merge functions. A version counts as replaced if a committed operation read it before
 * writing. Every other version must still be visible, or appear in a conflict log.
 */
import type { CollectionName, Entry, Reading, SiteName } from './operations.ts'

export interface SiteDump {
  readonly site: SiteName
  readonly readings: readonly Reading[]
  readonly entries: readonly Entry[]
  /** The versions that appear in the conflict log. */
  readonly inConflicts: readonly string[]
}

export interface Answer {
  readonly id: string
  readonly site: SiteName
  readonly confirmed: boolean
}

export const ANOMALIES = [
  ['diverged', 'records that differ between sites'],
  ['lost', 'writes silently lost'],
  ['confirmedAndLost', 'writes lost after two sites confirmed'],
  ['cameBack', 'old versions that reappeared'],
  ['miscounted', 'wrong counters'],
  ['forgotten', 'writes acknowledged but not committed'],
] as const

export type AnomalyKind = (typeof ANOMALIES)[number][0]
export type Anomalies = Record<AnomalyKind, number>

export interface Audit {
  readonly anomalies: Anomalies
  readonly findings: readonly string[]
}

export function audit(dumps: readonly SiteDump[], answers: readonly Answer[]): Audit {
  const anomalies = Object.fromEntries(ANOMALIES.map(([kind]) => [kind, 0])) as Anomalies
  const findings: string[] = []
  const find = (kind: AnomalyKind, text: string): void => {
    anomalies[kind] += 1
    findings.push(text)
  }
  const entries = dumps.flatMap((dump) => dump.entries)
  const committed = new Set(entries.map(({ id }) => id))
  const confirmed = new Set(answers.filter((answer) => answer.confirmed).map(({ id }) => id))
  const inConflicts = new Set(dumps.flatMap((dump) => dump.inConflicts))

  for (const { id, site } of answers) {
    if (!committed.has(id)) find('forgotten', `${site} acknowledged ${id} but did not commit it`)
  }
  for (const record of recordsOf(entries)) {
    const readings = dumps.map((dump) => ({ site: dump.site, ...readingOf(dump, record) }))
    const texts = new Set(readings.map(({ versions, total }) => `${[...versions].sort().join(' ')} ${total}`))
    if (texts.size > 1) {
      const sides = readings.map(({ site, versions, total }) => `${site} ${versions.join('+') || total}`)
      find('diverged', `${record.key}: ${sides.join(', ')}`)
    }
    const own = entries.filter(({ key }) => key === record.key)
    if (record.collection === 'likes') {
      for (const { site, total } of readings) {
        if (total !== own.length)
          find('miscounted', `${record.key}: ${site} counts ${total} likes instead of ${own.length}`)
      }
      continue
    }
    const visible = new Set(readings.flatMap(({ versions }) => versions))
    checkVersions(record.key, own, { visible, inConflicts, confirmed }, find)
  }
  return { anomalies, findings }
}

/** Finds the writes of one record that are missing, or visible although they were replaced. */
function checkVersions(
  key: string,
  own: SiteDump['entries'],
  { visible, inConflicts, confirmed }: Record<'visible' | 'inConflicts' | 'confirmed', ReadonlySet<string>>,
  find: (kind: AnomalyKind, text: string) => void,
): void {
  const replaced = new Set(own.flatMap(({ saw }) => saw))
  for (const { id, site, wrote, kind } of own) {
    if (replaced.has(wrote) && visible.has(wrote)) {
      find('cameBack', `${key}: ${wrote} is visible although a later operation replaced it`)
    }
    // A deletion does not leave a visible version.
    if (kind === 'delete' || replaced.has(wrote) || visible.has(wrote) || inConflicts.has(wrote)) continue
    find('lost', `${key}: ${wrote} from ${site} is missing although no operation replaced it`)
    if (confirmed.has(id)) find('confirmedAndLost', `${key}: ${wrote} had been confirmed by two sites`)
  }
}

interface RecordName {
  readonly collection: CollectionName
  readonly key: string
}

function recordsOf(entries: readonly Entry[]): RecordName[] {
  return [...new Map(entries.map(({ collection, key }) => [key, { collection, key }])).values()]
}

function readingOf({ readings }: SiteDump, { key }: RecordName): Pick<Reading, 'versions' | 'total'> {
  return readings.find((reading) => reading.key === key) ?? { versions: [], total: 0 }
}
