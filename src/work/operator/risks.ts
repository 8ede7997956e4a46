/**
 * A *risk* is a harm that an action can do beyond its purpose, such as a retry that overwrites a newer result.
 * Every action refuses an item with a risk, until the operator passes `acceptRisk`.
 */

export interface RiskRefusal {
  readonly refusal: string
  readonly isRisk: true
}

const NAMED_MAX = 10

export function refuseRisks(risks: readonly string[]): RiskRefusal {
  const named = risks.slice(0, NAMED_MAX)
  if (risks.length > NAMED_MAX) named.push(`${risks.length - NAMED_MAX} more`)
  return { refusal: `${named.join('; ')}; if you accept that, pass --accept-risk`, isRisk: true }
}
