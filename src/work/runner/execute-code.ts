/** Runs an item that is in memory. This is the one place that chooses between the function of a job and the code of a saga. */
import { asBackgroundWork, asOwnWork } from '../../core/diagnostics/channels.ts'
import { callJob } from '../job/call-job.ts'
import { registerFailureCallback } from '../job/failure-callback.ts'
import { isFreshJob, runFirstAttempt } from '../job/first-attempt.ts'
import { BranchPosition } from '../replay/branch-position.ts'
import { executeRun } from '../replay/execute.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { readRefusedStart } from '../rows/refused-start.ts'
import { callSaga } from '../saga/context-of.ts'
import { registerOwnCompensation } from '../saga/own-compensation.ts'
import { checkInput, needsInputCheck } from './check-input.ts'
import { runRefusedStart } from './requests.ts'

export function execute(run: WorkRun): void {
  if (!needsInputCheck(run)) executeChecked(run)
  else
    run
      .inContext(() => checkInput(run))
      .then(
        () => run.over || executeChecked(run),
        (error: unknown) => run.stuck(error, undefined), // the context could not be restored
      )
}

function executeChecked(run: WorkRun): void {
  const { code } = run.env.definition
  if (typeof code !== 'function' && isFreshJob(run) && readRefusedStart(run.row.input) === undefined)
    void asBackgroundWork(() => runFirstAttempt(run, code, () => executeFromStart(run)))
  else executeFromStart(run)
}

function executeFromStart(run: WorkRun): void {
  const { input, startedAtMs } = run.row
  const root = new BranchPosition(run, {
    path: '',
    signal: run.cancellation.signal,
    forward: false,
    lastMs: startedAtMs,
  })
  const { definition } = run.env
  const refused = readRefusedStart(input)
  const refuse = refused && (() => runRefusedStart(run, definition, refused))
  // `executeCode` never rejects, so an error means that the context could not be restored.
  run
    .inContext(() => asOwnWork(() => executeCode(root, refuse)))
    .catch((error: unknown) => run.stuck(error, undefined))
}

/** Runs `code`, which defaults to the definition's own code, and then ends the run. Never rejects. */
export function executeCode(root: BranchPosition, code = () => callCode(root)): Promise<void> {
  registerFailureCallback(root.run)
  registerOwnCompensation(root.run)
  return executeRun(root.run, root, code)
}

function callCode(root: BranchPosition): Promise<unknown> {
  const { code } = root.run.env.definition
  return typeof code === 'function' ? callSaga(root, code) : callJob(root, code)
}
