import type { WorkSummary } from '../../admin/model.ts'
import { unlessDropped } from '../../admin/queries/unless-dropped.ts'
import { readInFlight, readUnsettled, type WorkInFlight } from '../../admin/queries/work-in-flight.ts'
import type { Store } from '../../store/store.ts'
import { type DoctorFinding, ok, warning } from './finding.ts'

type WorkFacts = WorkInFlight & { readonly unsettled?: readonly string[] }

export function readWorkFacts(store: Store): Promise<WorkFacts | undefined> {
  return unlessDropped(async () => ({
    ...(await readInFlight(store)),
    unsettled: await readUnsettled(store),
  }))
}

export function judgeWork(facts: WorkFacts | undefined): DoctorFinding[] {
  if (facts === undefined) return []
  const { inFlight, stuck, unattended, overdue, stuckWork, unsettled = [] } = facts
  const findings: DoctorFinding[] = []
  const [first] = stuckWork
  if (first !== undefined) {
    findings.push(
      warning(
        'work-stuck',
        `${stuck} ${stuck === 1 ? 'work item is' : 'work items are'} stuck, the oldest is "${first.id}": ${first.why}`,
        `see "holdfast ${groupOf(first)} list --state stuck"; ` +
          `fix the cause, then use "holdfast ${groupOf(first)} retry" or "skip"`,
      ),
    )
  }
  if (unattended > 0) {
    findings.push(
      warning(
        'work-unattended',
        `work items that no worker runs: ${unattended} of ${inFlight} in flight`,
        'start a worker that includes their definitions, or check its log',
      ),
    )
  }
  if (overdue > 0) {
    findings.push(
      warning(
        'work-overdue',
        `work items that have been due for more than a minute, but that their worker has not loaded: ${overdue}`,
        'the worker is at capacity or cannot reach the store; check its log and its `concurrency` option',
      ),
    )
  }
  if (unsettled.length > 0) {
    findings.push(
      warning(
        'work-unsettled',
        'work items that have finished although the outcome of a step is unknown: ' +
          `${unsettled.length}, for example "${unsettled[0]}"`,
        'find the step with "holdfast sagas show", and check in the called service whether the step took effect',
      ),
    )
  }
  return findings.length > 0
    ? findings
    : [ok('work', `work items in flight: ${inFlight}; none is stuck or without a worker`)]
}

function groupOf({ type }: WorkSummary): string {
  return type === 'saga' ? 'sagas' : 'jobs'
}
