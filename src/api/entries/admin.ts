// holdfast/admin: the studio, and the functions for operators and deploys.

export type * from '../../admin/model.ts'
export type { AdminOptions } from '../../admin/options.ts'
export type { StudioOptions } from '../../studio/options.ts'
export type { StudioAction } from '../../studio/protocol.ts'
export type { StudioHandler } from '../../studio/studio.ts'
export type { UpgradeProblem, UpgradeReport } from '../../work/operator/check-upgrade.ts'
export { checkUpgrade, createAdmin, createStudio } from '../admin.ts'
export { migrationSql } from '../migrations.ts'
