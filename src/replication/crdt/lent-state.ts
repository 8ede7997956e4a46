/**
 * Counters, sets and multi-value registers number their changes per writer. If two changes get the same name
 * and number, a merge drops one of them. That happens if a `change` function uses a different writer name or
 * state from the one it was given, such as the result of an earlier read.
 *
 * `replica.update` therefore *lends* the state to the function. During the loan, every change to that state,
 * or to a state derived from it, uses the writer name that `replica.update` has chosen. The function must
 * return one of these states. The result of a merge is not accepted, because the other state, such as that of
 * another record, may use the same names and numbers for different changes.
 */
import { checkArguments } from '../../core/validation/arguments.ts'
import { INTERNALS } from '../../core/validation/private-keys.ts'
import type { Mergeable } from './mergeable.ts'
import { checkReplica, type ReplicaId } from './version-vector.ts'

interface Loan {
  readonly writer: ReplicaId
  isOpen: boolean
}

const loans = new WeakMap<object, Loan>()

/**
 * These functions are stored on each data type, because the type may come from another copy of this module,
 * which has its own `loans` map.
 */
const LENDING = { attach, loanOf }

/** Lends `state` to a `change` function. Pass its result to `accept`, and dispose of the loan afterwards. */
export function lend<S>(kind: Mergeable<S>, state: S, writer: ReplicaId) {
  const lending = (kind as { [INTERNALS]?: typeof LENDING })[INTERNALS]
  const loan: Loan = { writer, isOpen: true }
  return {
    state: lending === undefined ? state : lending.attach(state, loan),
    /** @throws CONFIG_INVALID */
    accept(result: S): S {
      checkArguments(
        'replica.update',
        lending === undefined ||
          lending.loanOf(result) === loan ||
          'the change function must return its argument, ' +
            `changed with the methods of ${kind.kind} other than merge; ` +
            'any other state could lose changes',
      )
      return result
    },
    [Symbol.dispose](): void {
      loan.isOpen = false
    },
  }
}

type Method = (state: unknown, ...rest: unknown[]) => unknown

/** Makes the states of `kind` lendable. `changes` names the methods that take a state and a writer. */
export function lendable<Kind extends object>(kind: Kind, ...changes: (keyof Kind & string)[]): Kind {
  const methods = kind as Record<string, Method>
  const underLoan = (method: Method): Method => {
    return (state, writer, ...rest) => {
      const loan = loanOf(state)
      if (loan === undefined) return method(state, writer, ...rest)
      checkReplica(writer)
      return attach(method(state, loan.writer, ...rest), loan)
    }
  }
  const changing = Object.fromEntries(changes.map((name) => [name, underLoan(methods[name] as Method)]))
  return { ...kind, ...changing, [INTERNALS]: LENDING }
}

/**
 * Returns a copy of the state that is marked as lent. The original cannot be marked, because it may be a
 * shared value such as `empty`.
 */
function attach<S>(state: S, loan: Loan): S {
  const copy = state instanceof Map ? new Map(state) : { ...state }
  loans.set(copy as object, loan)
  return copy as S
}

function loanOf(state: unknown): Loan | undefined {
  const loan = loans.get(state as object)
  return loan?.isOpen ? loan : undefined
}
