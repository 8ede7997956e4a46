import { unlessDropped } from '../../admin/api/queries/unless-dropped.ts'
import { readInFlight, readUnsettled, type SagasInFlight } from '../../admin/api/queries/work-in-flight.ts'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, ok, warning } from './finding.ts'

type SagaFacts = SagasInFlight & { readonly unsettled?: readonly string[] }

export function readSagaFacts(store: Store): Promise<SagaFacts | undefined> {
  return unlessDropped(async () => ({
    ...(await readInFlight(store)),
    unsettled: await readUnsettled(store),
  }))
}

export function judgeSagas(facts: SagaFacts | undefined): DoctorFinding[] {
  if (facts === undefined) return []
  const { inFlight, stuck, unheld, overdue, stuckSagas, unsettled = [] } = facts
  const findings: DoctorFinding[] = []
  const [first] = stuckSagas
  if (first !== undefined) {
    findings.push(
      warning(
        'sagas-stuck',
        `${stuck} ${stuck === 1 ? 'saga is' : 'sagas are'} stuck, the oldest is "${first.id}": ${first.why}`,
        'see "holdfast sagas list --state stuck"; fix the cause, then use "holdfast sagas retry", "skip" or "compensate"',
      ),
    )
  }
  if (unheld > 0) {
    findings.push(
      warning(
        'sagas-unheld',
        `sagas that no worker runs: ${unheld} of ${inFlight} in flight`,
        'start a worker that has these sagas in its list, or see its log',
      ),
    )
  }
  if (overdue > 0) {
    findings.push(
      warning(
        'sagas-overdue',
        `sagas that have been due for more than a minute, but that their worker has not loaded: ${overdue}`,
        'the worker is at capacity or cannot reach the store; see its log and its option `concurrency`',
      ),
    )
  }
  if (unsettled.length > 0) {
    findings.push(
      warning(
        'sagas-unsettled',
        `sagas that have ended although the outcome of a step is unknown: ${unsettled.length}, for example "${unsettled[0]}"`,
        'find the step with "holdfast sagas show", and check in the called service whether the step took effect',
      ),
    )
  }
  return findings.length > 0
    ? findings
    : [ok('sagas', `sagas in flight: ${inFlight}; none is stuck or without a worker`)]
}
