import { canonical } from '../../core/canonical.ts'
import { HoldfastError } from '../../core/errors.ts'
import { formatHistoryValue } from '../format-value.ts'
import type { Model, ModelOperation } from './model.ts'

/** The current value of each written key. Object keys are serialized. */
type Registers = ReadonlyMap<unknown, unknown>

/**
 * Several registers that a transaction reads and writes atomically, like Knossos' `multi-register`. `txn`
 * takes a list of `["r", key, value]` and `["w", key, value]`. `initial` maps keys to their initial values.
 */
export function multiRegister(initial: unknown = null): Model<Registers> {
  if (typeof initial !== 'object' || Array.isArray(initial)) {
    const problem = `the initial values of multi-register must be an object of keys and values, such as {"x": 0}, got ${formatHistoryValue(initial)}`
    throw new HoldfastError('CONFIG_INVALID', { subject: 'check', problems: [problem] })
  }
  const initialValues = new Map<unknown, unknown>(Object.entries(initial ?? {}))
  return {
    name: 'multi-register',
    operations: ['txn'],
    init: () => new Map(),
    problem: operationProblem,
    readOnly: ({ input }) => (input as MicroOp[]).every(isRead),
    step(state, { input, output, known }) {
      let next: Map<unknown, unknown> | undefined
      for (const [f, key, value] of (known ? output : input) as MicroOp[]) {
        const at = comparableKey(key)
        if (!isRead([f])) {
          next ??= new Map(state)
          next.set(at, value ?? null)
        } else if (known) {
          const now = next ?? state
          const held = now.has(at) ? now.get(at) : (initialValues.get(String(key)) ?? null)
          if (canonical(held) !== canonical(value)) return undefined
        }
      }
      return next ?? state
    },
  }
}

type MicroOp = readonly [f: unknown, key?: unknown, value?: unknown]

const READ_NAMES = ['r', 'read']
const WRITE_NAMES = ['w', 'write']

function isRead([f]: MicroOp): boolean {
  return READ_NAMES.includes(f as string)
}

function comparableKey(key: unknown): unknown {
  return typeof key === 'object' ? `\u0000${canonical(key)}` : key
}

function operationProblem({ input, output, known }: ModelOperation): string | undefined {
  if (!isMicroOpList(input)) {
    return `txn takes a list of ["r", key, value] and ["w", key, value], got ${formatHistoryValue(input)}`
  }
  if (!known || output === input) return undefined
  const isMatch = isMicroOpList(output) && output.length === input.length && output.every(matches)
  return isMatch
    ? undefined
    : `the response of a txn must match its invocation, got ${formatHistoryValue(output)} for ${formatHistoryValue(input)}`

  function matches(returned: MicroOp, i: number): boolean {
    const requested = (input as MicroOp[])[i] as MicroOp
    if (isRead(requested) !== isRead(returned) || canonical(requested[1]) !== canonical(returned[1]))
      return false
    return isRead(requested) || canonical(requested[2]) === canonical(returned[2])
  }
}

function isMicroOpList(value: unknown): value is MicroOp[] {
  return (
    Array.isArray(value) &&
    value.length > 0 &&
    value.every(
      (micro) =>
        Array.isArray(micro) &&
        [...READ_NAMES, ...WRITE_NAMES].includes(micro[0]) &&
        micro[1] !== undefined &&
        micro[1] !== null,
    )
  )
}
