/**
 * Refuses a start, event or signal that commits by itself and has no id, in code that a retry runs again. The retry's
 * call might repeat the earlier one, or be a new one with the same input, as in a job that resumes a list. Only the
 * application knows which. See docs/design/jobs.md.
 */
import { withUsersFrames } from '../../core/diagnostics/users-frames.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { isSameDatabase } from '../../store/orm/engine-of.ts'
import type { Store } from '../../store/store.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'
import { logRefusal } from '../../store/transaction/outside/outside.ts'
import { runningAttempt } from '../callback/running-attempt.ts'
import { causingTransaction } from './cause.ts'

const PROBLEM =
  'this code can run again, so a call without tx must say how often it takes effect; ' +
  'once for this work: use the tx of its named transaction (transaction in a job, s.transaction in a saga); ' +
  'once for an id: pass { id }, with another id for each item of a loop; in every attempt: use the tx of hf.transaction. ' +
  'If the call only got here through a shared queue or listener, wrap it in outside()'

/**
 * Call it at once, for a call that has got neither `tx` nor an id. Returns the rejected promise for the caller, or
 * undefined if the call may go on. The enclosing work cannot succeed afterwards, even if its code catches the error.
 */
export function refuseIfAmbiguous(subject: string, store: Store): Promise<never> | undefined {
  const attempt = runningAttempt.get()
  const isInAttempt = attempt !== undefined && attempt.state !== 'succeeded'
  const transaction = causingTransaction()
  if (!isInAttempt && transaction === undefined) return undefined
  // In a transaction on the same database, no id would help, and `refuseNesting` says so.
  if (enclosingScopes().some((scope) => isSameDatabase(scope.store, store))) return undefined
  const error = withUsersFrames(() => new HoldfastError('CONFIG_INVALID', { subject, problems: [PROBLEM] }))
  logRefusal(store, 'refused a call that a retry could repeat', error)
  if (isInAttempt) attempt.refuse(error)
  transaction?.doom(error)
  const refused = Promise.reject(error)
  refused.catch(() => {}) // a call that is not awaited must not end the process, because its work reports the error
  return refused
}
