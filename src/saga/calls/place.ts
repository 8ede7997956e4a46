import { createHash } from 'node:crypto'
import { checkOptions, isName } from '../../core/arguments.ts'
import { HoldfastError } from '../../core/errors.ts'
import { never } from '../activity.ts'
import { inside } from '../attempt.ts'
import type { ErrorRecord } from '../errors.ts'
import { type CallKind, type CallRow, STAGE } from '../rows.ts'
import type { SagaRun } from '../run.ts'

/** One call of a saga's code. */
export interface PositionedCall {
  readonly kind: CallKind
  readonly step: string
  readonly position: string
  readonly idsDrawn: number
  /** The row that the journal had when the code made the call. */
  readonly row: CallRow | undefined
}

const NAME_MAX = 100

/** A replay reads all calls of a saga and blocks the process until it ends. */
const CALLS_MAX = 10_000

export interface PlaceOptions {
  /** Empty for the saga itself, `book/flight/` for a branch. */
  readonly path: string
  /** Fires when the branch is closed. Recorded calls still return their results then, but no call begins. */
  readonly signal: AbortSignal
  /** The pivot has been passed. */
  readonly forward: boolean
  readonly lastMs: number
}

/** The position of one branch of the code: the number and the name of its next call, and the time. */
export class BranchPosition {
  readonly run: SagaRun
  readonly path: string
  readonly signal: AbortSignal
  readonly forward: boolean
  /** When the last call was settled. */
  lastMs: number
  #drawn = 0
  #number = 0
  #closed: 'pivot' | 'ended' | undefined
  readonly #names = new Map<string, number>()

  constructor(run: SagaRun, { path, signal, forward, lastMs }: PlaceOptions) {
    this.run = run
    this.path = path
    this.signal = signal
    this.forward = forward
    this.lastMs = lastMs
  }

  /** The place after the pivot, which continues here. */
  behindPivot(): BranchPosition {
    const { run, path, signal, lastMs } = this
    const next = new BranchPosition(run, { path, signal, forward: true, lastMs })
    next.#number = this.#number
    next.#drawn = this.#drawn
    for (const [name, count] of this.#names) next.#names.set(name, count)
    return next
  }

  /** The code has passed this call. */
  reach({ settledAtMs }: CallRow): void {
    this.lastMs = Math.max(this.lastMs, settledAtMs ?? 0)
  }

  /** Rejects all later calls. */
  close(why: 'pivot' | 'ended'): void {
    this.#closed ??= why
  }

  /** Gives the call its position and name, then runs `work`. A promise that nobody awaits causes no unhandled rejection. */
  begin<T>(kind: CallKind, name: string, work: (call: PositionedCall) => Promise<T>): Promise<T> {
    const { run } = this
    if (run.over) return never()
    let call: PositionedCall
    try {
      this.assertUsable(name)
      assertName(kind, name)
      call = this.#next(kind, name)
    } catch (error) {
      const rejected = Promise.reject(error)
      rejected.catch(() => {})
      return rejected
    }
    if (call.row !== undefined && !this.#fits(call, call.row)) return never()
    if (call.row === undefined && run.callCount >= CALLS_MAX && !this.signal.aborted && !run.env.dry) {
      // Stuck instead of thrown: a loop that catches the error would never end.
      run.stuck(new HoldfastError('SAGA_TOO_LONG', { callsMax: CALLS_MAX }), undefined)
      return never()
    }
    run.enter()
    const done = work(call).finally(() => run.leave())
    done.catch(() => {})
    return done
  }

  assertUsable(name: string): void {
    if (inside.getStore()?.saga === this.run.identity)
      throw new HoldfastError('CONFIG_INVALID', {
        subject: `"${name}"`,
        problems: ['it is called inside the work of a step; call it before or after the step'],
      })
    if (this.#closed === 'pivot') throw new HoldfastError('PIVOT_PASSED', { step: name })
    if (this.#closed === 'ended')
      throw new HoldfastError('CONFIG_INVALID', {
        subject: `"${name}"`,
        problems: ['the code of the saga has ended'],
      })
  }

  /** @throws CONFIG_INVALID in a branch, because the call concerns the whole saga */
  assertRoot(kind: string, name: string): void {
    if (this.path !== '')
      throw new HoldfastError('CONFIG_INVALID', {
        subject: `${kind} "${name}"`,
        problems: ['call it on the saga itself, not on a branch'],
      })
  }

  #next(kind: CallKind, name: string): PositionedCall {
    const count = (this.#names.get(name) ?? 0) + 1
    this.#names.set(name, count)
    const position = `${this.path}${this.#number}`
    this.#number += 1
    const step = `${this.path}${count === 1 ? name : `${name}#${count}`}`
    return { kind, step, position, idsDrawn: this.#drawn, row: this.run.ask(position) }
  }

  #fits(call: PositionedCall, row: CallRow): boolean {
    const same = row.kind === call.kind && row.step === call.step
    if (same && row.idsDrawn === call.idsDrawn) return true
    const drawn = ({ kind, step, idsDrawn }: PositionedCall | CallRow): string =>
      `${kind} "${step}"${same ? ` after ${idsDrawn} ids or random numbers` : ''}`
    this.#changed(call, drawn(row), drawn(call))
    return false
  }

  /** The saga becomes stuck if the declared input differs from the recorded one. Returns whether it is the same. */
  isSameInput(call: PositionedCall, hash: string | null): boolean {
    const { row } = call
    if (row === undefined || row.inputHash === hash) return true
    const describe = (given: string | null): string =>
      `${call.kind} "${call.step}" with an input of hash ${given ?? 'none'}`
    this.#changed(call, describe(row.inputHash), describe(hash))
    return false
  }

  #changed(call: PositionedCall, recorded: string, called: string): void {
    const where = this.path === '' ? 'the saga' : `branch "${this.path.slice(0, -1)}"`
    const place = `call ${call.position.slice(this.path.length)} of ${where}`
    this.run.codeChanged(new HoldfastError('SAGA_CHANGED', { sagaId: this.run.id, place, recorded, called }))
  }

  /** A new row for the call. Undefined columns are filled by `more`. */
  newRow(call: PositionedCall, more: Partial<CallRow>): CallRow {
    const nowMs = this.run.env.nowMs()
    const { kind, step, position, idsDrawn } = call
    return {
      position,
      beginOrder: this.run.nextOrder(),
      stage: STAGE.begun,
      kind,
      step,
      inputHash: null,
      idsDrawn,
      outcome: null,
      result: null,
      error: null,
      attempts: 0,
      failures: 0,
      dueAtMs: null,
      beganAtMs: nowMs,
      settledAtMs: more.stage === STAGE.settled ? nowMs : null,
      finishedAtMs: null,
      caller: null,
      ...more,
    }
  }

  /** What a call that failed permanently throws, in the first run and on replay. */
  failure(row: CallRow): HoldfastError<'SAGA_STEP_FAILED'> {
    this.reach(row)
    const error = JSON.parse(row.error ?? '{}') as ErrorRecord
    const cause = Object.assign(new Error(error.message), error)
    // The last error says nothing about earlier attempts, but the row does.
    const outcome =
      row.outcome === 'refused' ? 'not-applied' : error.outcome === 'applied' ? 'applied' : 'unknown'
    return new HoldfastError('SAGA_STEP_FAILED', { step: row.step, error }, { cause, outcome })
  }

  /** Whether the saga takes a path that a patch has added. */
  patched(id: string): boolean {
    const { run, path } = this
    this.assertUsable(id)
    const position = `${path}${this.#number}`
    const step = `${path}${id}`
    const found = run.call(position)
    if (found?.kind === 'patch' && found.step === step) {
      run.ask(position)
      this.#number += 1
      return true
    }
    if (this.#isReplayed() || this.signal.aborted || run.env.dry) return run.env.dry && !this.#isReplayed()
    const call: PositionedCall = { kind: 'patch', step, position, idsDrawn: this.#drawn, row: undefined }
    run.put(this.newRow(call, { stage: STAGE.settled, outcome: 'done' }))
    this.#number += 1
    return true
  }

  /** Whether the journal has a call at this position or after it, so that the old code has already come further. */
  #isReplayed(): boolean {
    for (const { position } of this.run.calls) {
      if (!position.startsWith(this.path)) continue
      const rest = position.slice(this.path.length)
      if (/^\d+$/.test(rest) && Number(rest) >= this.#number) return true
    }
    return false
  }

  /** Bytes that look random and are the same on replay. */
  draw(): Buffer {
    const { identity, row } = this.run
    const work = inside.getStore()
    const isInside = work?.saga === identity
    if (isInside) work.drawn += 1
    else this.#drawn += 1
    const seed = isInside
      ? `${work.key}\n${work.drawn}`
      : `${row.continues ?? identity}\n${this.path}\n${this.#drawn}`
    return createHash('sha256').update(seed).digest()
  }
}

export function assertName(kind: string, name: unknown): void {
  if (typeof name === 'string' && name !== '' && name.length <= NAME_MAX && !/[/\n\0]|#\d+$|:\w+$/.test(name))
    return
  checkOptions(
    kind,
    {},
    [],
    [
      isName('the name', name, NAME_MAX),
      typeof name !== 'string' ||
        !/[/\n]/.test(name) ||
        `the name "${name}" must not contain "/" or a line break`,
      typeof name !== 'string' ||
        !/#\d+$|:(undo|confirm|cancel)$/.test(name) ||
        `the name "${name}" must not end like the names that Holdfast makes, such as "${name}#2" or "${name}:undo"`,
    ],
  )
}
