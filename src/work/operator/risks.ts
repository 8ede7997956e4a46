/**
 * A *risk* is a harm that an action can do beyond its purpose, such as a retry that overwrites a newer result.
 * Every action refuses an item with a risk, until the operator passes `acceptRisk`. The refusal only describes the
 * risks, because the studio and the command line each have their own way to accept them.
 */

export interface RiskRefusal {
  readonly refusal: string
  readonly isRisk: true
  readonly risks: readonly string[]
}

const NAMED_MAX = 10

export function refuseRisks(all: readonly string[]): RiskRefusal {
  const risks = all.slice(0, NAMED_MAX)
  if (all.length > NAMED_MAX) risks.push(`${all.length - NAMED_MAX} more`)
  return { refusal: risks.join('; '), isRisk: true, risks }
}
