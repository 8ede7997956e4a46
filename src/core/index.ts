export {
  type Check,
  checkArguments,
  hasMethods,
  isCount,
  isFunction,
  isName,
  isObject,
  show,
} from './arguments.ts'
export { systemClock } from './clock.ts'
export { HoldfastError, isHoldfastError } from './errors.ts'
export { canonicalJson, encodeJson } from './json.ts'
export { type Log, silentLog } from './log.ts'
export { PIPELINED_CONTROL, type PipelinedControl } from './pipelined-control.ts'
export { checkSchema, type StandardSchemaV1 } from './standard-schema.ts'
