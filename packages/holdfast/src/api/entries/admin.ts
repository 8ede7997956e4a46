// holdfast/admin: the studio, and the functions for operators and deploys.

export type * from '../../admin/api/model.ts'
export type { AdminOptions } from '../../admin/api/options.ts'
export type { StudioOptions } from '../../admin/studio/options.ts'
export type { StudioAction } from '../../admin/studio/protocol.ts'
export type { StudioHandler } from '../../admin/studio/studio.ts'
export type { UpgradeReport } from '../../work/operator/check-upgrade.ts'
export { checkUpgrade, createAdmin, createStudio } from '../admin.ts'
export { migrationSql } from '../migrations.ts'
