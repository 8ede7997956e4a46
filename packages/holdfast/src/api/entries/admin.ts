// holdfast/admin: the studio, and the functions for operators and deploys.

export type { ContentOrigin, Redact } from '../../admin/api/model/content.ts'
export type { StudioAction } from '../../admin/studio/protocol.ts'
export type { StudioHandler } from '../../admin/studio/studio.ts'
export type {
  DeadLetter,
  DeadLetterFilter,
  DeadLetters as DeadLetterAdmin,
} from '../../messaging/dead-letters/dead-letters.ts'
export type { UpgradeReport } from '../../workflows/saga/admin/check-upgrade.ts'
export type { SagaOperations as SagaAdmin } from '../../workflows/saga/admin/operations.ts'
export type { SagaDetails, SagaFilter, SagaInfo } from '../../workflows/saga/admin/queries.ts'
export type { CreateStudioOptions as StudioOptions } from '../admin.ts'
export { checkUpgrade, createDeadLetterAdmin, createSagaAdmin, createStudio } from '../admin.ts'
export { migrationSql } from '../migrations.ts'
