import type { Unattended } from '../../operations/unattended.ts'
import { type DoctorFinding, ok } from './finding.ts'

export function judgeUnattended(work: readonly Unattended[]): DoctorFinding[] {
  if (work.length === 0) return [ok('waiting-work', 'a process handles all waiting messages and commits')]
  return work.map(({ kind, level, found, advice }) => ({ check: `waiting-${kind}`, level, found, advice }))
}
