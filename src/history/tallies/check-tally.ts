import { canonical } from '../../core/canonical.ts'
import { AnomalyExamples } from '../anomaly-examples.ts'
import { unknownOperation } from '../errors.ts'
import { formatHistoryValue } from '../format-value.ts'
import { toInvolvedOperation } from '../linearizability/explain.ts'
import type { Operation } from '../linearizability/operation.ts'
import type { Verdict } from '../verdict.ts'
import { causalReverse } from './causal-reverse.ts'
import { setFull } from './set-full.ts'
import { totalQueue } from './total-queue.ts'
import { uniqueIds } from './unique-ids.ts'

/**
 * These models only compare inputs with outputs, and do not search for an order of the operations. They work
 * like Jepsen's checkers with the same names.
 */
export const TALLY_MODELS = ['total-queue', 'set-full', 'unique-ids', 'causal-reverse'] as const
export type TallyModel = (typeof TALLY_MODELS)[number]

/** Reports an anomaly with the operations that show it. */
type ReportAnomaly = (type: string, explanation: string, involved: readonly Operation[]) => void

export interface Tally {
  readonly name: TallyModel
  readonly operations: readonly string[]
  /**
   * Checks the operations of one object and reports its anomalies.
   * @throws HISTORY_MALFORMED if an argument or a result has the wrong shape
   */
  check(operations: readonly Operation[], report: ReportAnomaly, unit: string): TallyResult
}

interface TallyResult {
  /** The reason why the check could not decide. It is ignored if an anomaly was reported. */
  readonly unknown?: string
  /** Extra information that does not change the verdict. */
  readonly remark?: string
}

const TALLIES: Readonly<Record<TallyModel, Tally>> = {
  'total-queue': totalQueue,
  'set-full': setFull,
  'unique-ids': uniqueIds,
  'causal-reverse': causalReverse,
}

/** Checks each key separately. `operations` must not include failed operations. */
export function checkTally(
  operations: readonly Operation[],
  { model, unit }: { readonly model: TallyModel; readonly unit: string },
): Omit<Verdict, 'seconds'> {
  const tally = TALLIES[model]
  const examples = new AnomalyExamples()
  const results = byKey(operations, tally).map(([key, part]) => {
    const report: ReportAnomaly = (type, explanation, involved) =>
      examples.add(type, () => ({
        explanation: key === undefined ? explanation : `Key ${key}: ${explanation}`,
        operations: involved.map((operation) => toInvolvedOperation(operation, unit)),
      }))
    return tally.check(part, report, unit)
  })
  const { verdict, ...details } = examples.conclude({
    unknown: results.find(({ unknown }) => unknown !== undefined)?.unknown,
    remark: results.find(({ remark }) => remark !== undefined)?.remark,
  })
  return { verdict, model, operations: operations.length, ...details }
}

/** @throws HISTORY_OPERATION if the history has an operation that the model does not define */
function byKey(operations: readonly Operation[], tally: Tally): [key: string | undefined, Operation[]][] {
  const parts = new Map<string, [string | undefined, Operation[]]>()
  for (const operation of operations) {
    const { f, key, invokedLine } = operation
    if (!tally.operations.includes(f)) throw unknownOperation(f, tally, invokedLine)
    const name = canonical(key)
    const part = parts.get(name)
    if (part !== undefined) part[1].push(operation)
    else
      parts.set(name, [key === undefined || key === null ? undefined : formatHistoryValue(key), [operation]])
  }
  return [...parts.values()]
}
