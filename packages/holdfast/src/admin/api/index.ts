export type * from './model.ts'
export { createOperations } from './operations.ts'
export { type OperationsOptions, operationsEntries } from './options.ts'
