export type * from './model.ts'
export { createOperations } from './operations.ts'
