/**
 * Runs one permutation of a spec. The output must not depend on timing, although steps block each other.
 *
 * A step is sent when the previous step has completed or is waiting, and its own session is idle. The step is
 * then in one of three states:
 * - Running: the runner polls until a result arrives or the server reports that the session is blocked.
 * - Waiting: the session is blocked, or a marker (see `Blocker`) delays the report of the result.
 * - Completed: the results have been printed.
 *
 * Any step may release a lock, so all waiting steps are checked after each step, oldest first. Printing
 * results as they arrive would not work: two steps that one COMMIT unblocks can finish in either order.
 *
 * @see PostgreSQL, src/test/isolation/isolationtester.c
 */

import { systemClock } from '../../core/clock.ts'
import { HoldfastError } from '../../core/errors.ts'
import type { IsBlocked } from './blocked.ts'
import { printTable } from './print-table.ts'
import { primaryOf } from './server-message.ts'
import type { Blocker, PermutationStep, SpecPermutation } from './spec.ts'
import type { SpecConnection, SpecStatementResult } from './spec-connection.ts'

interface PermutationRun {
  /** One connection per session, in the order in which the spec defines the sessions. */
  readonly sessions: readonly SpecConnection[]
  readonly isBlocked: IsBlocked
  /** Cancels the current statement of a session. */
  cancel(processId: number): Promise<void>
  out(text: string): void
  /** A step is cancelled after this time. After twice this time, the run fails. */
  readonly stepTimeoutMs: number
}

/** How long to wait for a result before asking the server whether the session is blocked. */
const POLL_MS = 1

/** A step that was sent and is not yet reported as completed. */
interface Active {
  readonly of: PermutationStep
  readonly connection: SpecConnection
  /** For each `notices` marker, the step waits until the other session's `noticesRead` has this value. */
  readonly noticesWanted: ReadonlyMap<Blocker, number>
  cancelled: boolean
}

/**
 * Runs the steps and writes the same output as `isolationtester`.
 * @returns the number of steps that were reported as waiting
 * @throws RACE_SPEC_FAILED if a step times out, or if markers make steps wait for each other
 */
export async function runPermutation(permutation: SpecPermutation, run: PermutationRun): Promise<number> {
  return new PermutationRunner(run).run(permutation)
}

class PermutationRunner {
  readonly #run: PermutationRun
  /** The waiting steps, oldest first. */
  #waiting: Active[] = []
  #running: Active | undefined

  constructor(run: PermutationRun) {
    this.#run = run
  }

  async run(permutation: SpecPermutation): Promise<number> {
    let waits = 0
    for (const of of permutation) {
      const connection = this.#connectionOf(of)
      await this.#untilFree(connection)
      const active = this.#send(of, connection)
      this.#running = active
      const completed = await this.#tryFirst(active)
      // Check the older waiting steps before adding the new step to the list.
      await this.#tryWaiting(true)
      this.#running = undefined
      if (completed) continue
      this.#waiting.push(active)
      waits += 1
    }
    await this.#tryWaiting(false)
    if (this.#waiting.length > 0) {
      throw new HoldfastError('RACE_SPEC_FAILED', {
        reason: 'failed to complete permutation due to mutually-blocking steps',
      })
    }
    return waits
  }

  #connectionOf({ step }: PermutationStep): SpecConnection {
    return this.#run.sessions[step.session] as SpecConnection
  }

  /** Waits until the previous step of this session has been reported as completed. */
  async #untilFree(connection: SpecConnection): Promise<void> {
    const began = systemClock.monotonic()
    for (;;) {
      const old = this.#waiting.find((active) => active.connection === connection)
      if (old === undefined) return
      if (await this.#tryAgain(old, false)) this.#waiting = this.#waiting.filter((active) => active !== old)
      await this.#tryWaiting(true)
      if (systemClock.monotonic() - began > 2 * this.#run.stepTimeoutMs)
        throw this.#timedOut(old, systemClock.monotonic() - began)
    }
  }

  #send(of: PermutationStep, connection: SpecConnection): Active {
    if (!connection.send(of.step.sql)) {
      this.#run.out(`failed to send query for step ${of.step.name}: no connection to the server\n\n`)
      throw new HoldfastError('RACE_SPEC_FAILED', {
        reason: `step ${of.step.name} cannot be sent: its connection was lost`,
      })
    }
    const noticesWanted = new Map<Blocker, number>()
    for (const blocker of of.blockers) {
      if (blocker.kind !== 'notices') continue
      const { noticesRead } = this.#run.sessions[blocker.step.session] as SpecConnection
      noticesWanted.set(blocker, noticesRead + blocker.count)
    }
    return { of, connection, noticesWanted, cancelled: false }
  }

  /** Reports a new step as completed or waiting. Returns true if it has completed. */
  async #tryFirst(active: Active): Promise<boolean> {
    const { step, blockers } = active.of
    const forced = blockers.some(({ kind }) => kind === 'once')
    if (forced || !(await this.#untilResult(active, true)) || this.#isHeldBack(active)) {
      this.#run.out(`step ${step.name}: ${step.sql} <waiting ...>\n`)
      return false
    }
    this.#run.out(`step ${step.name}: ${step.sql}\n`)
    await this.#complete(active)
    return true
  }

  async #tryAgain(active: Active, mayWait: boolean): Promise<boolean> {
    if (!(await this.#untilResult(active, mayWait)) || this.#isHeldBack(active)) return false
    this.#run.out(`step ${active.of.step.name}: <... completed>\n`)
    await this.#complete(active)
    return true
  }

  /**
   * Prints the results of waiting steps that have finished. This may take several passes, because a step can
   * wait for a later step in the list, or for a notice.
   */
  async #tryWaiting(mayWait: boolean): Promise<void> {
    for (;;) {
      const notices = this.#noticesRead()
      const before = this.#waiting.length
      for (const active of [...this.#waiting]) {
        if (await this.#tryAgain(active, mayWait)) {
          this.#waiting = this.#waiting.filter((other) => other !== active)
        }
      }
      const changed = this.#waiting.length < before || this.#noticesRead() > notices
      if (!changed || this.#waiting.every(({ of }) => of.blockers.length === 0)) return
    }
  }

  #noticesRead(): number {
    return this.#run.sessions.reduce((sum, { noticesRead }) => sum + noticesRead, 0)
  }

  /** Returns true when a result has arrived. Returns false if `mayWait` is set and the session is blocked. */
  async #untilResult(active: Active, mayWait: boolean): Promise<boolean> {
    const { connection } = active
    const began = systemClock.monotonic()
    while (connection.isBusy()) {
      if (await connection.untilInput(POLL_MS)) continue
      if (mayWait && (await this.#run.isBlocked(connection.processId))) {
        // A result or a notice may have arrived during the `isBlocked` query.
        return !connection.isBusy()
      }
      await this.#limit(active, systemClock.monotonic() - began)
    }
    return true
  }

  async #limit(active: Active, waitedMs: number): Promise<void> {
    const { stepTimeoutMs, out } = this.#run
    if (waitedMs > stepTimeoutMs && !active.cancelled) {
      active.cancelled = true
      await this.#run.cancel(active.connection.processId)
      out(
        `isolationtester: canceling step ${active.of.step.name} after ${Math.floor(waitedMs / 1000)} seconds\n`,
      )
    }
    if (waitedMs > 2 * stepTimeoutMs) throw this.#timedOut(active, waitedMs)
  }

  #timedOut({ of }: Active, waitedMs: number): HoldfastError<'RACE_SPEC_FAILED'> {
    const running = this.#running === undefined ? [] : [this.#running]
    const names = [...this.#waiting, ...running].map((active) => ` ${active.of.step.name}`)
    return new HoldfastError('RACE_SPEC_FAILED', {
      reason: `step ${of.step.name} timed out after ${Math.floor(waitedMs / 1000)} seconds\nactive steps are:${names.join('')}`,
    })
  }

  /** Returns true if one of the step's `Blocker` markers still delays the report of its result. */
  #isHeldBack({ of, noticesWanted }: Active): boolean {
    return of.blockers.some((blocker) => {
      if (blocker.kind === 'once') return false
      const { noticesRead } = this.#run.sessions[blocker.step.session] as SpecConnection
      if (blocker.kind === 'notices') return noticesRead < (noticesWanted.get(blocker) ?? 0)
      return this.#isActive(blocker)
    })
  }

  #isActive({ step }: Extract<Blocker, { kind: 'step' }>): boolean {
    return this.#running?.of.step === step || this.#waiting.some((active) => active.of.step === step)
  }

  async #complete(active: Active): Promise<void> {
    const { out, sessions } = this.#run
    const { connection } = active
    for (;;) {
      const result = await connection.nextResult()
      if (result === undefined) break
      out(textOf(result))
    }
    for (const { processId, channel, payload } of connection.takeNotifications()) {
      const sender = sessions.find((session) => session.processId === processId)?.name ?? `PID ${processId}`
      out(`${connection.name}: NOTIFY "${channel}" with payload "${payload}" from ${sender}\n`)
    }
    if (this.#running === active) this.#running = undefined
  }
}

function textOf(result: SpecStatementResult): string {
  switch (result.kind) {
    case 'done':
      return ''
    case 'rows':
      return printTable(result.table)
    case 'error':
      return typeof result.message === 'string' ? `${result.message}\n` : primaryOf(result.message)
    case 'unexpected':
      return `unexpected result status: ${result.status}\n`
  }
}
