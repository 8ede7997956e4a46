/**
 * The promises that a saga's code has received from its calls. They answer the two questions of a saga that has returned: which steps
 * are still open, and which failures have no handler. See docs/design/endings.md.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { StatementPromise } from '../../store/engine/statement-promise.ts'
import type { CallKind } from '../rows/rows.ts'
import { FloatingRejections } from './floating-rejections.ts'

interface Failure {
  readonly step: string
  readonly error: unknown
  readonly promise: StatementPromise<unknown>
  readonly isAfterReturn: boolean
}

export class CodePromises {
  /** True once the saga's function has returned. Its sleeps and receives then end only by an abort. */
  hasReturned = false
  /** Each resolves when the code has received the outcome of a call that is neither a wait nor a group. */
  readonly openSteps = new Set<Promise<void>>()
  #openGroups = 0
  readonly #failures: Failure[] = []
  readonly #abortedWaits: Pick<Failure, 'step' | 'error'>[] = []
  readonly #floating = new FloatingRejections()

  get hasOpenWork(): boolean {
    return this.openSteps.size + this.#openGroups > 0
  }

  /** Returns the promise for the code. It causes no unhandled rejection. `signal` is that of the call's branch. */
  handOut<T>(kind: CallKind, step: string, signal: AbortSignal, outcome: Promise<T>): StatementPromise<T> {
    const isWait = kind === 'sleep' || kind === 'receive'
    const isGroup = kind === 'all' || kind === 'race'
    const onSettled = (): void => {
      this.openSteps.delete(settled)
      this.#openGroups -= Number(isGroup)
    }
    const settled: Promise<void> = outcome.then(onSettled, (error: unknown) => {
      onSettled()
      this.#floating.watch(error)
      if (isWait && this.hasReturned) this.#abortedWaits.push({ step, error })
      const isAbort = signal.aborted && error === signal.reason
      if (!isWait && !isAbort) this.#failures.push({ step, error, promise, isAfterReturn: this.hasReturned })
    })
    const promise = StatementPromise.of(outcome)
    if (isGroup) this.#openGroups += 1
    else if (!isWait) this.openSteps.add(settled)
    return promise
  }

  /** Returns the failures without a handler, and the others that came after the return. */
  async failures(): Promise<{ unhandled: readonly Failure[]; late: readonly Failure[] }> {
    if (this.#failures.length > 0) await nextTurn()
    const floating = new Set(this.#floating.unhandled.values())
    const isUnhandled = ({ promise, error }: Failure): boolean => !promise.observed || floating.has(error)
    return {
      unhandled: this.#failures.filter(isUnhandled),
      late: this.#failures.filter((failure) => failure.isAfterReturn && !isUnhandled(failure)),
    }
  }

  /** Returns the waits that were aborted after the return, if code that nobody awaits would have continued after one of them. */
  async droppedWaits(): Promise<string[]> {
    if (this.#abortedWaits.length > 0) await nextTurn()
    const floating = new Set(this.#floating.unhandled.values())
    return this.#abortedWaits.filter(({ error }) => floating.has(error)).map(({ step }) => step)
  }

  stop(): void {
    this.#floating.stop()
  }
}
