/** Instants in texts and numbers, compared by their distance from the run in which they were written. */

/** When a run took place, by the clock of its database: milliseconds since 1970, from the start of its set-up. */
export interface Period {
  readonly fromMs: number
  readonly toMs: number
  /** By how much the tasks' clock was ahead of the database's. */
  readonly aheadMs: number
}

const SECOND = 1_000
const MINUTE = 60 * SECOND
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

/** A moment, or a time of day, as it is written. */
interface Written {
  readonly atMs: number
  /** The text names this moment or a later one, less than `unitMs` later. */
  readonly unitMs: number
  /** The text says nothing about the day. */
  readonly ofDay: boolean
}

const DATE_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)?\s?(Z|[+-]\d\d(?::?\d\d)?)?)?$/
const TIME = /^(\d\d):(\d\d):(\d\d(?:\.\d+)?)$/
/** Seconds, milliseconds, microseconds and nanoseconds since 1970, for the years 2001 to 2286. */
const SINCE_1970 = /^(\d{10})(?:(\d{3})(\d{3})?(\d{3})?)?(?:\.(\d+))?$/

function read(text: string): Written | undefined {
  const dated = DATE_TIME.exec(text)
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

/** Two clocks, or one that is corrected meanwhile, differ by less. */
const SLACK_MS = 50

/** Distances that code adds to the present: the interval that contains the true one, since the moment of writing is not known. */
function distances(
  { atMs, unitMs, ofDay }: Written,
  { fromMs, toMs }: Period,
): [least: number, most: number] {
  // Some code cuts off the rest of a second, and some rounds.
  const rounded = unitMs === SECOND ? unitMs / 2 : 0
  const [least, most] = [atMs - rounded - toMs - SLACK_MS, atMs + unitMs - fromMs + SLACK_MS]
  if (!ofDay) return [least, most]
  // Half a day either way; the time zone of the text is part of the distance.
  // The border lies at an odd minute, because a 12-hour clock is exactly half a day away.
  const turns = Math.round(((least + most) / 2 - 7 * MINUTE) / DAY) * DAY
  return [least - turns, most - turns]
}

/** Whether two texts of two runs can be the same distance from the present. */
export function isSameDistance(one: string, at: Period, other: string, then: Period): boolean {
  const [a, b] = [read(one), read(other)]
  if (a === undefined || b === undefined || a.ofDay !== b.ofDay) return false
  // Both written by the database's clock, or both by the tasks'.
  return [at, byTasks(at)].some((period, index) => {
    const [leastA, mostA] = distances(a, period)
    const [leastB, mostB] = distances(b, index === 0 ? then : byTasks(then))
    // A number is an instant only if it lies within the life of today's software.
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

/** An instant as `now`, or as `now + 30 s`: the roundest distance that is possible. Undefined if the text is not an instant. */
export function distanceText(text: string, period: Period): string | undefined {
  const written = read(text)
  if (written === undefined) return undefined
  if (period.aheadMs === 0) return roundest(written, period)
  // Written by the database's clock or by the tasks', whichever gives the simpler distance.
  const [a, b] = [roundest(written, period), roundest(written, byTasks(period))]
  return b.length < a.length ? b : a
}

function roundest(written: Written, period: Period): string {
  const [least, most] = distances(written, period)
  if (least <= 0 && most >= 0) return 'now'
  const step = STEPS.find((each) => Math.floor(most / each) * each >= least) ?? 1
  const ms = Math.floor(most / step) * step
  const [size, unit] =
    ms % DAY === 0
      ? [DAY, 'd']
      : ms % HOUR === 0
        ? [HOUR, 'h']
        : ms % MINUTE === 0
          ? [MINUTE, 'min']
          : [SECOND, 's']
  return `now ${ms < 0 ? '-' : '+'} ${Number((Math.abs(ms) / size).toFixed(3))} ${unit}`
}
