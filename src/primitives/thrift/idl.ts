/** The types of holdfast.thrift, written by hand. The thriftpy2 tests check that they match the IDL. */
import { bool, i32, i64, listType, string, struct, type ThriftValueOf, type Type } from './binary.ts'

const problemStruct = struct({ code: [1, string], message: [2, string] })

/** An exception has the same field number in all methods that declare it. */
const EXCEPTIONS = {
  unauthorized: [1, problemStruct],
  invalid: [2, problemStruct],
  unavailable: [
    3,
    struct({ code: [1, string], message: [2, string], outcome: [3, string] }, { retryAfterMs: [4, i32] }),
  ],
  failed: [4, problemStruct],
  notFound: [5, problemStruct],
  conflict: [6, problemStruct],
  refused: [7, struct({ reason: [1, string] }, { message: [2, string], detailsJson: [3, string] })],
  stale: [8, struct({}, { currentEpoch: [1, i64] })],
} as const

export type Exceptions = {
  readonly [Name in keyof typeof EXCEPTIONS]?: ThriftValueOf<(typeof EXCEPTIONS)[Name][1]> | undefined
}
export type Reply<Result> = Exceptions & { readonly success?: Result | undefined }

export interface Method<Args, Result> {
  readonly name: string
  readonly args: Type<Args>
  readonly reply: Type<Reply<Result>>
}

function method<Args, Result = void>(
  name: string,
  args: Type<Args>,
  result?: Type<Result>,
): Method<Args, Result> {
  const fields = result === undefined ? EXCEPTIONS : { success: [0, result] as const, ...EXCEPTIONS }
  return { name, args, reply: struct({}, fields) as Type<Reply<Result>> }
}

/** Thrift's own TApplicationException. */
export const applicationException = struct({}, { message: [1, string], type: [2, i32] })
export const UNKNOWN_METHOD = 1
export const PROTOCOL_ERROR = 7

const stepCall = struct(
  {
    action: [1, string],
    saga: [2, string],
    step: [3, string],
    phase: [4, string],
    epoch: [5, i64],
    inputJson: [6, string],
  },
  { applied: [7, bool], traceJson: [8, string] },
)
const stepAnswer = struct({ resultJson: [1, string], repeated: [2, bool] })
export const holdfastStep = method(
  'holdfastStep',
  struct({ call: [1, stepCall] }, { token: [2, string] }),
  stepAnswer,
)

const eventStruct = struct(
  { id: [1, string], topic: [2, string], payloadJson: [3, string], headersJson: [4, string] },
  { key: [5, string] },
)
export const holdfastEvent = method(
  'holdfastEvent',
  struct({ event: [1, eventStruct] }, { token: [2, string] }),
  bool,
)

const workStruct = struct(
  { id: [1, string], name: [2, string], state: [3, string] },
  {
    outputJson: [4, string],
    message: [5, string],
    step: [6, string],
    reason: [7, string],
    detailsJson: [8, string],
    progressJson: [9, string],
  },
)
const lockStruct = struct(
  {
    name: [1, string],
    token: [2, i64],
    secret: [3, string],
    holder: [4, string],
    ttlMs: [5, i32],
    validMs: [6, i32],
  },
  { engine: [7, string], scope: [8, string], mayRestartTokens: [9, bool] },
)
export type WireWork = ThriftValueOf<typeof workStruct>
export type WireLock = ThriftValueOf<typeof lockStruct>

export const authenticate = method('authenticate', struct({}, { token: [1, string] }))
export const health = method('health', struct({}), bool)
export const startWork = method(
  'startWork',
  struct(
    { name: [1, string] },
    { id: [2, string], inputJson: [3, string], totalTimeoutMs: [4, i64], traceJson: [5, string] },
  ),
  string,
)
export const readWork = method(
  'readWork',
  struct({ id: [1, string] }, { waitTimeoutMs: [2, i32] }),
  workStruct,
)
export const signalSaga = method(
  'signalSaga',
  struct({ id: [1, string], name: [2, string] }, { signalId: [3, string], payloadJson: [4, string] }),
  bool,
)
export const cancelWork = method('cancelWork', struct({ id: [1, string] }), bool)
export const acquireLock = method(
  'acquireLock',
  struct({ name: [1, string] }, { ttlMs: [2, i32], waitTimeoutMs: [3, i32], owner: [4, string] }),
  lockStruct,
)
export const renewLock = method('renewLock', struct({ held: [1, lockStruct] }), i32)
export const releaseLock = method('releaseLock', struct({ held: [1, lockStruct] }), bool)
export const nextIds = method('nextIds', struct({ count: [1, i32] }), listType(i64))
export const decodeId = method(
  'decodeId',
  struct({ id: [1, i64] }),
  struct({ instance: [1, i32], sequence: [2, i64] }),
)
