/**
 * Sends single requests to one running copy of the application, and saves the rows at each of their commits. A crash
 * check restores those rows, because a crash after that commit would leave them.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { traceCallStacks } from '../../race/scheduler/call-stacks.ts'
import type { Step } from '../../race/scheduler/task.ts'
import { mayWrite } from '../../sql/accesses.ts'
import { EMPTY_CATALOG } from '../../sql/catalog.ts'
import { changedTables, type DatabaseState } from '../database-state.ts'
import type { Action } from '../model.ts'
import type { Session } from '../proxy/session.ts'
import { writtenTables } from '../record/calls.ts'
import { orUndefinedAfter } from '../record/launch.ts'
import type { RowReader } from '../record/recorded-rows.ts'
import type { Copy, Relay } from './copy.ts'
import { POLLER_MS } from './pollers.ts'
import { STALL_MS } from './runs.ts'

export interface Commit {
  readonly rows: DatabaseState
  readonly writes: readonly Write[]
}

interface Write {
  readonly step: Step
  /**
   * How many commits the request had made when this write's transaction began. This reveals whether another write was
   * committed outside that transaction while it was open. Undefined if there was no BEGIN.
   */
  readonly commitsBeforeBegin: number | undefined
}

export interface PlainResponse {
  readonly status: number
  readonly location: string | undefined
  readonly body: unknown
}

interface ReplayerOptions {
  readonly copy: Copy
  readonly reader: RowReader
  load(state: DatabaseState): Promise<void>
  perform(action: Action): Promise<PlainResponse>
}

/**
 * A request's statements run one at a time, so that the rows can be saved after each commit. If a statement takes
 * longer than this, it may be waiting for a lock of the request's other connection, so the next one starts anyway.
 */
const LOCK_WAIT_MS = 1_000

export class Replayer {
  readonly load: ReplayerOptions['load']
  readonly #options: ReplayerOptions

  constructor(options: ReplayerOptions) {
    this.#options = options
    this.load = options.load
  }

  read(): Promise<DatabaseState> {
    return this.#options.reader.read([])
  }

  async send(
    action: Action,
    relay: Relay = (_, __, run) => run(),
    onAnswer = () => {},
  ): Promise<PlainResponse> {
    const { copy, perform } = this.#options
    const sending = copy.runAlone(action, () => perform(action).finally(onAnswer), relay)
    const response = await orUndefinedAfter(3 * STALL_MS, sending)
    if (response === undefined) throw new Error(`${action.name} got no response when it was repeated`)
    return response
  }

  /**
   * Sends a request, and returns the rows after each commit that has changed them. The application gets the reply to a
   * commit only once the rows are saved. `answeredAt` is the number of commits before the response.
   */
  async watch(action: Action, isTraced: boolean) {
    let rows = await this.read()
    const { catalog = EMPTY_CATALOG } = rows
    const [commits, steps]: [Commit[], Step[]] = [[], []]
    const open = new Map<Session, { readonly began: number; readonly writes: Write[] }>()
    let answeredAt = 0
    let last: Promise<unknown> = Promise.resolve()
    const observe: Relay = async (session, statement, run) => {
      const own = open.get(session) ?? { began: commits.length, writes: [] }
      const commitsBeforeBegin = session.status === 'T' ? own.began : undefined
      const result = await run()
      open.set(session, own)
      if (statement !== undefined) {
        const { text, values, frames: callStack } = statement
        const step: Step = { number: steps.length, task: 'A', kind: 'statement', text, values, callStack }
        steps.push(step)
        if (mayWrite(text, catalog)) own.writes.push({ step, commitsBeforeBegin })
      }
      if (session.getTransactionStatus() !== 'I') return result
      open.delete(session)
      const now = own.writes.length === 0 ? rows : await this.read()
      if (changedTables(now, rows).length > 0) commits.push({ rows: now, writes: own.writes })
      rows = now
      return result
    }
    const relay: Relay = (...given) => {
      const result = orUndefinedAfter(LOCK_WAIT_MS, last).then(() => observe(...given))
      last = result.catch(() => {})
      return result
    }
    const send = () =>
      this.send(action, relay, () => {
        answeredAt = commits.length
      })
    const response = await (isTraced ? traceCallStacks(send, () => false) : send())
    return { response, commits, answeredAt, written: writtenTables(steps, catalog) }
  }

  /**
   * Restores these rows, lets the application's periodic background work run once, and returns the resulting rows.
   * Returns undefined if the application has no such work.
   */
  async afterBackgroundWork(rows: DatabaseState): Promise<DatabaseState | undefined> {
    const { copy } = this.#options
    if (!copy.pollers.hasSeenAny) return undefined
    await this.load(rows)
    await delay(POLLER_MS)
    await copy.drain()
    return this.read()
  }
}
