import type { Unattended } from '../../admin/queries/unattended.ts'
import { type DoctorFinding, ok } from './finding.ts'

export function judgeUnattended(work: readonly Unattended[]): DoctorFinding[] {
  if (work.length === 0)
    return [ok('waiting-work', 'all waiting messages and commits have a process that handles them')]
  return work.map(({ kind, level, found, advice }) => ({ check: `waiting-${kind}`, level, found, advice }))
}
