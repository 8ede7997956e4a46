export { anySignal, orAbort, throwIfAborted } from './abort.ts'
export {
  type Check,
  checkArguments,
  checkOptions,
  hasMethods,
  isCount,
  isDuration,
  isFunction,
  isList,
  isName,
  isObject,
  isText,
  show,
} from './arguments.ts'
export { type Backoff, backoffMs } from './backoff.ts'
export { type Clock, systemClock } from './clock.ts'
export { HoldfastError, isHoldfastError, isPermanent, type Outcome } from './errors.ts'
export { type FailpointHook, failpoint, setFailpointHook } from './failpoint.ts'
export { canonicalJson, encodeJson } from './json.ts'
export { type Log, silentLog } from './log.ts'
export { PIPELINED_CONTROL, type PipelinedControl } from './pipelined-control.ts'
export {
  checkSchema,
  type SchemaInput,
  type SchemaOutput,
  type StandardIssue,
  type StandardResult,
  type StandardSchemaV1,
} from './standard-schema.ts'
export { Wakeup } from './wakeup.ts'
