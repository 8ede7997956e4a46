import type { Outcome } from './audit.ts'
import type { Invariant, Violation } from './ledger.ts'
import type { Plan } from './plan.ts'

/** Describes the first violation of each invariant, with the events that concern its subject. */
export function explain({ seed, application }: Plan, outcome: Outcome): string {
  const { violations } = outcome.ledger
  const lines = [...new Set(violations.map(({ invariant }) => invariant))].flatMap((invariant) => {
    const all = violations.filter((violation) => violation.invariant === invariant)
    return [
      `broken: ${invariant} (${all.length} in all)`,
      ...all.slice(0, 4).map(({ subject, found }) => `  ${subject}: ${found}`),
      ...historyOf(all[0] as Violation, outcome).map((line) => `    ${line}`),
    ]
  })
  return [`seed ${seed}: ${JSON.stringify(application)}`, ...lines].join('\n')
}

function historyOf({ subject }: Violation, { ledger, effects }: Outcome): string[] {
  const record = ledger.orders.get(subject)
  const failures = (ledger.answers.get(subject) ?? []).filter((answer) => answer.status >= 400)
  const own = [
    ...effects.filter((e) => e.subject === subject).map((e) => ({ ...e, text: `${e.phase} ${e.step}` })),
    ...new Map(
      failures.map((a) => [a.step + a.status, { ...a, text: `last ${a.status} for ${a.step}` }]),
    ).values(),
    ...(record?.actions ?? []).map(({ action, step = '', atMs }) => ({ atMs, text: `${action} ${step}` })),
  ]
  const around = new Set(
    own.flatMap(({ atMs }) => ledger.events.findLast((event) => event.atMs <= atMs) ?? []),
  )
  const lines = [...around, ...own]
    .sort((a, b) => a.atMs - b.atMs)
    .map(({ atMs, text }) => `${new Date(atMs).toISOString()} ${text}`)
  return [...(record ? [JSON.stringify(record.order)] : []), ...lines.slice(0, 40)]
}

const REPEATS = 3

/**
 * Says how often the plan breaks the invariant, and then drops ever smaller ranges of events while it still does.
 * @see Zeller and Hildebrandt, "Simplifying and isolating failure-inducing input" (2002)
 */
export async function shrink(
  plan: Plan,
  invariant: Invariant,
  live: (plan: Plan) => Promise<readonly Violation[]>,
  hasTime: () => boolean,
): Promise<string> {
  const fails = async (timeline: Plan['timeline']) =>
    (await live({ ...plan, timeline })).some((violation) => violation.invariant === invariant)
  let { timeline } = plan
  const repeats: boolean[] = []
  while (repeats.length < REPEATS && hasTime()) repeats.push(await fails(timeline))
  for (let size = Math.ceil(timeline.length / 2); size >= 1; size = Math.floor(size / 2))
    for (let end = timeline.length; end > 0 && hasTime(); end -= size) {
      const shorter = timeline.filter((_, i) => i < end - size || i >= end)
      if (await fails(shorter)) timeline = shorter
    }
  return [
    `"${invariant}" broke again in ${repeats.filter(Boolean).length} of ${repeats.length} further runs. These events suffice:`,
    ...timeline.map(({ seed: _, ...event }) => `  ${JSON.stringify(event)}`),
    `repeat: HOLDFAST_LIFECYCLE_SEEDS=${plan.seed} HOLDFAST_LIFECYCLE_EVENTS=${timeline.map(({ number }) => number)} .ci/run lifecycle`,
  ].join('\n')
}
