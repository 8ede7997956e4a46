/** The one place that chooses between the function of a job and the code of a saga. */
import { callJob } from '../job/call-job.ts'
import { registerFailureCallback } from '../job/failure-callback.ts'
import type { BranchPosition } from '../replay/branch-position.ts'
import { executeRun } from '../replay/execute.ts'
import { callSaga } from '../saga/context-of.ts'
import { registerOwnCompensation } from '../saga/own-compensation.ts'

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
