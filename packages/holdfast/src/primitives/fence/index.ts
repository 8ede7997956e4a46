export { type FencedLock, type FenceOptions, fence } from './fence.ts'
export {
  FENCING_HEADER,
  fencingHeader,
  readFencingHeader,
} from './http.ts'
export { fenceSql } from './sql.ts'
export { fenceTables } from './tables.ts'
