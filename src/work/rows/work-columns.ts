/** The columns of `WorkRow`. */
import { BIGINT, EPOCH, FLAG, INTEGER, rowShape, type StoredRow, TEXT } from './row-shape.ts'
import type { WorkRow } from './rows.ts'

export const WORK_ROW = rowShape<WorkRow>({
  id: TEXT,
  incarnation: BIGINT,
  name: TEXT,
  epoch: EPOCH,
  isJob: { type: 'text', column: 'kind', decode: (kind) => kind === 'job' },
  hasCompensation: FLAG,
  crashes: INTEGER,
  interruptions: INTEGER,
  mismatchedAtMs: BIGINT,
  progressOrder: INTEGER,
  priority: INTEGER,
  startedAtMs: BIGINT,
  claimedAtMs: BIGINT,
  deadlineAtMs: BIGINT,
  parentId: TEXT,
  input: TEXT,
  inputCheck: INTEGER,
  retryId: BIGINT,
  context: TEXT,
  trace: TEXT,
})

/** An item's row before it is decoded. */
export type StoredItem = StoredRow & Pick<WorkRow, 'id' | 'name' | 'input'>
