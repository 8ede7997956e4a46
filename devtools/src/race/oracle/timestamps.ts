/** Parses timestamps and expresses them relative to the run that wrote them, so that runs can be compared. */

/** The time span of a run including its `setup`, in milliseconds since 1970 on the database's clock. */
export interface Period {
  readonly fromMs: number
  readonly toMs: number
  /** How far the tasks' clock was ahead of the database's clock. */
  readonly aheadMs: number
}

const SECOND = 1_000
const MINUTE = 60 * SECOND
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

interface ParsedTime {
  readonly atMs: number
  /** The precision of the text. The real time may be up to `unitMs` after `atMs`. */
  readonly unitMs: number
  /** True for a time of day without a date. */
  readonly ofDay: boolean
}

const DATE_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)?\s?(Z|[+-]\d\d(?::?\d\d)?)?)?$/
/** The basic format of ISO 8601, with or without its T, as in file names and URLs. */
const COMPACT = /^(20\d\d)(\d\d)(\d\d)T?(\d\d)(\d\d)(\d\d)Z?$/
const TIME = /^(\d\d):(\d\d):(\d\d(?:\.\d+)?)$/
/** Seconds, milliseconds, microseconds and nanoseconds since 1970, for the years 2001 to 2286. */
const SINCE_1970 = /^(\d{10})(?:(\d{3})(\d{3})?(\d{3})?)?(?:\.(\d+))?$/

function parseTime(text: string): ParsedTime | undefined {
  const dated = DATE_TIME.exec(text.replace(COMPACT, '$1-$2-$3T$4:$5:$6'))
  if (dated !== null) {
    const [, date, minutes = '00:00', seconds = ':00', zone = 'Z'] = dated
    const offset = /^[+-]\d\d$/.test(zone) ? `${zone}:00` : zone.replace(/^([+-]\d\d)(\d\d)$/, '$1:$2')
    const atMs = Date.parse(`${date}T${minutes}:00${offset}`) + Number(seconds.slice(1)) * SECOND
    const unitMs = dated[2] === undefined ? DAY : dated[3] === undefined ? MINUTE : unitOf(seconds)
    return Number.isNaN(atMs) ? undefined : { atMs, unitMs, ofDay: false }
  }
  const time = TIME.exec(text)
  if (time !== null) {
    const [, hours, minutes, seconds = ''] = time
    const atMs = Number(hours) * HOUR + Number(minutes) * MINUTE + Number(seconds) * SECOND
    return { atMs, unitMs: unitOf(seconds), ofDay: true }
  }
  const since = SINCE_1970.exec(text)
  if (since === null) return undefined
  const [, seconds, ms, us, , fraction] = since
  const atMs = Number(seconds) * SECOND + Number(ms ?? 0) + Number(us ?? 0) / 1_000
  if (fraction === undefined) return { atMs, unitMs: ms === undefined ? SECOND : 1, ofDay: false }
  return { atMs: atMs + Number(`0.${fraction}`) * (ms === undefined ? SECOND : 1), unitMs: 1, ofDay: false }
}

function unitOf(seconds: string): number {
  return seconds.includes('.') ? 1 : SECOND
}

/** The tolerance for clock skew and for clock adjustments during a run. */
const SLACK_MS = 50

/**
 * Treats the timestamp as "now plus an offset", and returns the lowest and highest possible offset. The exact
 * offset is unknown, because the application may have read the clock at any moment of the run.
 */
function distances(
  { atMs, unitMs, ofDay }: ParsedTime,
  { fromMs, toMs }: Period,
): [least: number, most: number] {
  // A timestamp in whole seconds may have been rounded up, so the real time can be half a second earlier.
  const rounded = unitMs === SECOND ? unitMs / 2 : 0
  const least = atMs - rounded - toMs - SLACK_MS
  const most = atMs + unitMs - fromMs + SLACK_MS
  if (!ofDay) return [least, most]
  // A time such as `14:30:00` has no date, so remove whole days to get the offset closest to zero. Any time zone
  // difference stays in the offset. A 12-hour clock can be exactly 12 hours off, which is halfway between two days.
  // Shifting by 7 minutes makes that case round the same way in every run.
  const turns = Math.round(((least + most) / 2 - 7 * MINUTE) / DAY) * DAY
  return [least - turns, most - turns]
}

/** True if both timestamps can mean the same relative time in their runs, such as "now + 1 day". */
export function isSameDistance(one: string, at: Period, other: string, then: Period): boolean {
  const a = parseTime(one)
  const b = parseTime(other)
  if (a === undefined || b === undefined || a.ofDay !== b.ofDay) return false
  // The tasks' clock can be ahead of the database's clock, and we do not know which one produced the timestamps. Try
  // each clock in turn.
  return [at, byTasks(at)].some((period, index) => {
    const [leastA, mostA] = distances(a, period)
    const [leastB, mostB] = distances(b, index === 0 ? then : byTasks(then))
    // A plain number counts as a timestamp only if it is within 20 years of now.
    const isNear = !/^\d{10}/.test(one) || Math.abs(leastA) < 20 * 365 * DAY
    return isNear && leastA <= mostB && leastB <= mostA
  })
}

function byTasks({ fromMs, toMs, aheadMs }: Period): Period {
  return { fromMs: fromMs + aheadMs, toMs: toMs + aheadMs, aheadMs }
}

const STEPS = [DAY, 12 * HOUR, HOUR, 30 * MINUTE, 15 * MINUTE, 10 * MINUTE, 5 * MINUTE, MINUTE].concat(
  [30, 15, 10, 5, 1, 0.1].map((seconds) => seconds * SECOND),
)

/**
 * Formats a timestamp as `now` or `now + 30 s`. `now` can be any moment in `period`, so several offsets
 * may fit. Picks the roundest number. Returns undefined if the text is not a timestamp.
 */
export function distanceText(text: string, period: Period): string | undefined {
  const written = parseTime(text)
  if (written === undefined) return undefined
  if (period.aheadMs === 0) return roundest(written, period)
  // The tasks' clock is ahead of the database's clock, and the timestamp may come from either. Compute the offset from
  // both clocks and keep the shorter text, because `now` is more plausible than "now plus 10 minutes".
  const a = roundest(written, period)
  const b = roundest(written, byTasks(period))
  return b.length < a.length ? b : a
}

const UNITS = [
  [DAY, 'd'],
  [HOUR, 'h'],
  [MINUTE, 'min'],
] as const

function roundest(written: ParsedTime, period: Period): string {
  const [least, most] = distances(written, period)
  if (least <= 0 && most >= 0) return 'now'
  const step = STEPS.find((each) => Math.floor(most / each) * each >= least) ?? 1
  const ms = Math.floor(most / step) * step
  const [size, unit] = UNITS.find(([unitMs]) => ms % unitMs === 0) ?? [SECOND, 's']
  return `now ${ms < 0 ? '-' : '+'} ${Number((Math.abs(ms) / size).toFixed(3))} ${unit}`
}
