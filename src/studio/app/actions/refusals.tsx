/** Shows the items that an action skips, and how the operator can include them in the studio. */
import type { ActionPlan, ItemResult } from '../../../admin/model.ts'
import { capitalized, formatCounted } from '../format.ts'

type Refused = NonNullable<ActionPlan['refused']>

const REMEDIES: Record<NonNullable<ItemResult['needs']>, string> = {
  from: 'To run it again, choose its first step on its own page.',
  step: 'Choose one of them on its own page.',
}

interface RemarksProps {
  readonly plan: ActionPlan
  /** The risks that the dialog already lists. */
  readonly risky: Refused | undefined
  readonly noun: string
  readonly hasStepChoice: boolean
}

export function Remarks({ plan, risky, ...words }: RemarksProps) {
  const warnings = otherWarnings(plan, risky)
  return (
    <>
      {plan.refused && <Impossible refused={plan.refused} {...words} />}
      {warnings.length > 0 && (
        <>
          <p class="notice warn">Check these effects first:</p>
          <pre>{warnings.join('\n')}</pre>
        </>
      )}
    </>
  )
}

/** Lists the items that the action cannot apply to, even with the consent to a risk. */
function Impossible({
  refused,
  noun,
  hasStepChoice,
}: {
  refused: Refused
  noun: string
  hasStepChoice: boolean
}) {
  const count = refused.count - refused.risky
  if (count === 0) return null
  function remedyOf({ needs, repeats }: ItemResult): string {
    if (repeats) return 'To accept that, run this action on its own page.'
    return needs === undefined ? '' : hasStepChoice ? 'Choose a step above.' : REMEDIES[needs]
  }
  const items = refused.sample.filter(({ isRisk }) => !isRisk)
  return (
    <>
      <p class="notice warn">Not possible for {formatCounted(count, noun)}:</p>
      <Reasons items={items} count={count} linesOf={(item) => [`${item.reason}. ${remedyOf(item)}`]} />
    </>
  )
}

export function Risks({ refused, noun }: { refused: Refused; noun: string }) {
  const items = refused.sample.filter(({ isRisk }) => isRisk)
  return (
    <>
      <p class="notice warn">
        For {formatCounted(refused.risky, noun)}, this has a risk that you must accept first:
      </p>
      <Reasons items={items} count={refused.risky} linesOf={({ risks = [] }) => risks} />
    </>
  )
}

/** Returns the plan's warnings without those that repeat a risk which the dialog already lists. */
function otherWarnings({ warnings = [] }: ActionPlan, shown: Refused | undefined): readonly string[] {
  const listed = new Set(
    shown?.sample.flatMap(({ id, risks = [] }) => risks.flatMap((risk) => [risk, `${id}: ${risk}`])),
  )
  return warnings.filter((warning) => !listed.has(warning))
}

function Reasons({
  items,
  count,
  linesOf,
}: {
  items: readonly ItemResult[]
  count: number
  linesOf: (item: ItemResult) => readonly string[]
}) {
  return (
    <ul class="risks">
      {items.map((item) => (
        <li key={item.id}>
          <code>{item.label ?? item.id}</code>
          <ul>
            {linesOf(item).map((line) => (
              <li key={line}>{line.startsWith('"') ? line : capitalized(line)}</li>
            ))}
          </ul>
        </li>
      ))}
      {count > items.length && <li>and {count - items.length} more</li>}
    </ul>
  )
}
