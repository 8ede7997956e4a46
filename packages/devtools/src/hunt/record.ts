/**
 * Records one ordinary run of the user's command. Calls run one at a time across all processes, so that the
 * database state before each call can be saved.
 */

import { messageOf } from 'holdfast/internal'
import type { StepStatement } from '../race/scheduler/task.ts'
import { withoutComments } from '../sql/format.ts'
import { loadSqlParser } from '../sql/parser.ts'
import type { DatabaseState } from './database-state.ts'
import { launch, orUndefinedAfter, type Project } from './launch.ts'
import type { CallEnd, CallStart, RecordedCall } from './model.ts'

export interface HuntRecording {
  readonly calls: readonly RecordedCall[]
  /** The exit code of the command. Undefined if the user stopped the command. */
  readonly exitCode: number | null | undefined
  readonly durationMs: number
  /** Database drivers that calls may have used, other than `pg`. */
  readonly otherDrivers: readonly string[]
}

/** New information about a call. It may arrive after the response was sent. */
export interface CallUpdate {
  readonly statement?: StepStatement
  readonly database?: string
  readonly files?: readonly string[]
  readonly obstacle?: string
  readonly otherDriver?: string | undefined
}

interface Open {
  readonly begun: CallStart
  readonly atMs: number
  readonly states: Map<string, DatabaseState | undefined>
  readonly notes: CallUpdate[]
  ended?: CallEnd
  problem?: string
  release?: (value: unknown) => void
}

/**
 * Requests are recorded one at a time. After this time the next request starts anyway, because a long poll
 * could otherwise block the recording forever.
 */
const TURN_MS = 1_000
const SHUTDOWN_MS = 5_000

export async function recordRun(project: Project, signal: AbortSignal): Promise<HuntRecording> {
  await loadSqlParser()
  const open: Open[] = []
  const beganMs = performance.now()
  let turn: Promise<unknown> = Promise.resolve()
  const read = async (call: Open, names: readonly string[]): Promise<void> => {
    for (const name of names.filter((one) => !call.states.has(one))) {
      try {
        call.states.set(name, await project.databases.read(name))
      } catch (error) {
        call.problem = messageOf(error)
      }
    }
  }
  const launched = await launch(project, undefined, () => ({
    async begin(begun: CallStart) {
      const call: Open = { begun, atMs: Date.now(), states: new Map(), notes: [] }
      const id = open.push(call) - 1
      const released = new Promise((resolve) => {
        call.release = resolve
      })
      const ready = turn.then(() => read(call, begun.databases))
      turn = ready.then(() => orUndefinedAfter(TURN_MS, released))
      await ready
      return id
    },
    connects: ({ id, database }: { id: number; database: string }) => read(open[id] as Open, [database]),
    note: ({ id, ...note }: CallUpdate & { id: number }) => open[id]?.notes.push(note),
    end({ id, ended }: { id: number; ended: CallEnd }) {
      const call = open[id] as Open
      call.ended = ended
      call.release?.(undefined)
    },
  }))
  let exitCode: HuntRecording['exitCode']
  try {
    exitCode = await orUndefinedAfter(Number.POSITIVE_INFINITY, launched.ended, signal)
  } finally {
    await launched.stop(SHUTDOWN_MS)
  }
  const otherDrivers = [
    ...new Set(open.flatMap(({ notes }) => notes.flatMap((note) => note.otherDriver ?? []))),
  ]
  return { calls: open.flatMap(callOf), otherDrivers, exitCode, durationMs: performance.now() - beganMs }
}

function callOf({ begun, ended, atMs, states, notes, problem }: Open, id: number): RecordedCall[] {
  if (ended === undefined) return []
  const [database, second] = new Set(notes.flatMap((note) => note.database ?? []))
  const state = states.get(database ?? begun.databases.at(-1) ?? '')
  const obstacles = new Set(notes.flatMap((note) => note.obstacle ?? []))
  if (second !== undefined) obstacles.add('uses more than one database')
  if (state === undefined)
    obstacles.add(`has no recorded rows (${problem ?? 'its database was not known yet'})`)
  const statements = notes.flatMap(({ statement }) =>
    statement ? { ...statement, text: withoutComments(statement.text) } : [],
  )
  const files = new Set(notes.flatMap((note) => note.files ?? []))
  return [{ ...begun, ...ended, id, atMs, statements, files, obstacles, database, state }]
}
