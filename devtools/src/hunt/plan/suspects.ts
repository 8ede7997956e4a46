/**
 * Lists the routes that read a row without a lock, and then write based on that read. This is a guess from the recorded
 * SQL, and only a search can confirm a race. Pure.
 */
import { relative } from 'node:path'
import { placeText, StepLocations } from '../../race/report/source-location.ts'
import type { Step } from '../../race/scheduler/task.ts'
import { isBookkeeping, mayTouchSameRow } from '../../sql/accesses.ts'
import type { RecordedCall } from '../model.ts'
import { grouped } from '../record/calls.ts'
import { branchesOf } from './examples.ts'
import { type Use, usesOf } from './uses.ts'

export interface Suspect {
  readonly routes: readonly string[]
  /** For example `reads a row of account, and then overwrites it`. */
  readonly text: string
  /**
   * The source locations of the read and the write, as `file:line` or just the file. Empty without a recorded call
   * stack.
   */
  readonly lines: readonly string[]
}

export function suspectsOf(calls: readonly RecordedCall[], root: string): Suspect[] {
  const all = branchesOf(calls).flatMap((branch) => {
    const call = branch.find(({ statements }) => statements.some(({ frames }) => frames)) ?? branch[0]
    const uses = usesOf(call)
    const places = placesOf(call, root)
    return uses.flatMap((write) => {
      const before = uses.filter((use) => use.step < write.step && mayTouchSameRow(use, write))
      const isLocked = before.some((use) => use.locks && use.unit === write.unit)
      const read = isLocked ? undefined : before.findLast((use) => !use.writes && reliesOn(write, use))
      if (read === undefined) return []
      const text = write.inserts
        ? `finds no row in ${write.table}, and then inserts one`
        : `reads a row of ${write.table}, and then overwrites it`
      return {
        route: call.name,
        text,
        lines: [...new Set([read, write].flatMap(({ step }) => places[step] ?? []))],
      }
    })
  })
  const hasBetter = ({ route, text, lines }: (typeof all)[number]): boolean =>
    lines.length === 0 && all.some((one) => one.route === route && one.text === text && one.lines.length > 0)
  const best = all.filter((one) => !hasBetter(one))
  // Merge the suspects of different routes only if they have the same line numbers, and so the same code. An equal file
  // name is not enough, because one file may hold many routes.
  const codeOf = ({ route, text, lines }: (typeof all)[number]): string =>
    text + lines + (lines.length > 0 && lines.every((place) => /:\d+( in \S+)?$/.test(place)) ? '' : route)
  return [...grouped(best, codeOf).values()].map((same) => {
    const [{ text, lines }] = same as [(typeof all)[number]]
    return { routes: [...new Set(same.map(({ route }) => route))], text, lines }
  })
}

function reliesOn({ kind, sets = [], computes, yields }: Use, { rows, keys, columns }: Use): boolean {
  if (kind === 'insert') return !yields && rows.length === 0
  const isRead = (column: string) =>
    !isBookkeeping(column) && (columns.includes(column) || columns.includes('*'))
  return kind === 'update' && !computes && keys.size > 0 && sets.some(isRead)
}

function placesOf({ statements }: RecordedCall, root: string): (string | undefined)[] {
  const steps = statements.map(
    ({ frames, ...one }) => ({ ...one, callStack: frames && (() => frames) }) as Step,
  )
  const locations = new StepLocations()
  locations.learn(steps)
  return locations.of(steps).map((one) => one && placeText({ ...one, file: relative(root, one.file) }))
}
