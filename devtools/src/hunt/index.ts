export { hunt } from './operation.ts'
