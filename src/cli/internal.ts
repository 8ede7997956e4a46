// The parts of the command line that holdfast-devtools builds its commands with. Not public API.

export { withoutLogins } from '../core/text/secrets.ts'
export { isMalformed, whyMalformed } from '../core/validation/connection-string.ts'
export { CliError, usageError } from './cli-error.ts'
export {
  type Command,
  EXIT,
  hasFlag,
  type Invocation,
  type OptionSpec,
  type Report,
  textValue,
} from './command.ts'
export { describeCommandError } from './describe-error.ts'
export { framesOf } from './loader/frames.ts'
export { importModule } from './loader/import-module.ts'
export { STORE_OPTIONS, storeAddress } from './open-store.ts'
export { printCommandError } from './print-error.ts'
export { splitLines } from './terminal-text.ts'
export { alignColumns } from './text-table.ts'
export { wholeNumber } from './whole-number.ts'
