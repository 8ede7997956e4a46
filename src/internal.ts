// The private code that holdfast-devtools shares. Not public API: both packages must have the same version.
// An application under `holdfast hunt` loads this file, so it must not import the command line.

export { isUsersFile, usersFrames } from './core/diagnostics/users-frames.ts'
export { errorText } from './core/errors/error-text.ts'
export { HoldfastError, isHoldfastError } from './core/errors/errors.ts'
export { toInspectable } from './core/errors/thrown.ts'
export { plural } from './core/text/plural.ts'
export { oneLine, printable } from './core/text/printable.ts'
export { shellWord } from './core/text/shell-word.ts'
export { readTextFile } from './core/text/text-file.ts'
export {
  type Check,
  checkArguments,
  hasMethods,
  isBytes,
  isCount,
  isList,
  isName,
  isObject,
  isText,
  show,
} from './core/validation/arguments.ts'
export {
  abortSignal,
  count,
  durationMs,
  type EntriesOf,
  flag,
  functionOf,
  oneOf,
  resolveOptions,
  TIMER_MAX_MS,
  text,
  valueThat,
} from './core/validation/option-schemas.ts'
export { PIPELINED_CONTROL, type PipelinedControl } from './store/sql/pipelined-control.ts'
export type { Store } from './store/store.ts'
