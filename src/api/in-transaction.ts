import { type CallOptions, callIn, isHoldfast, stepsIn } from '../store/orm/call-in.ts'
import type { AnyTransaction, Transaction } from '../store/store.ts'
import { runSteps, type Steps } from '../store/transaction/steps.ts'
import { reportToAttempt, type WriteIdentity } from '../work/attempts/application-function.ts'
import { type AnyHoldfast, internalsOf } from './internals.ts'

type Options = Pick<CallOptions, 'hasCallback' | 'mayLackTables' | 'mayRunAlone'>

/**
 * Runs one of Holdfast's internal functions in the application's transaction `tx`.
 * @throws CONFIG_INVALID if `tx` is not an open transaction on the database of `hf`
 */
export function inTransactionOf<T>(
  subject: string,
  hf: AnyHoldfast,
  tx: unknown,
  body: (open: Transaction) => T | Promise<T>,
  options?: Options,
): Promise<T> {
  const { store } = internalsOf(subject, hf)
  const called = callIn(tx as AnyTransaction, { subject, store, ...options }, body)
  return isHoldfast(tx) ? reportToAttempt(store, called) : called
}

/**
 * Runs `steps` in `tx`. If the caller has passed `hf` instead of a transaction, the steps commit on their
 * own, and the outcome is reported to the enclosing attempt of a job or saga step, if there is one.
 */
export function stepsInOrAlone<T>(
  tx: unknown,
  options: CallOptions & { readonly mayRunAlone: true },
  identify: () => readonly (WriteIdentity | undefined)[],
  steps: (open: Transaction) => Steps<T>,
): Promise<T> {
  const called = stepsIn(tx as AnyTransaction, options, steps)
  return isHoldfast(tx) ? reportToAttempt(options.store, called, identify) : called
}

/** Like `inTransactionOf`, but `steps` is a generator, so it can also run in a synchronous SQLite transaction. */
export function stepsOf<T>(
  subject: string,
  hf: AnyHoldfast,
  tx: unknown,
  steps: (open: Transaction) => Steps<T>,
  options?: Options,
): Promise<T> {
  return inTransactionOf(subject, hf, tx, (open) => runSteps(steps(open)), options)
}
