/**
 * Replays the calls of Python and Ruby tests by forking the test process. See devtools/docs/design/hunt-forks-tests.md.
 *
 * The tests run again on a clone of the database, and fork before each call that the search needs. The child process,
 * called an *image*, stays paused there. Its *key*, such as `test_pay#2`, names the test and the number of the call.
 *
 * For each replay, the image forks again. That *fork* makes the call and exits, so every replay starts with the test's
 * login, stubs and memory. A fork can also send a request from another test instead of its own, which is called a
 * *moved* request (see `plan/move.ts`).
 *
 * The tests stay paused after the last of these calls, so that they do not drop their tables. All forks are in the
 * command's process group, and are killed with it.
 */

import { errorText } from 'holdfast/internal'
import type { StepStatement } from '../../race/scheduler/task.ts'
import { analyze, hasKind } from '../../sql/analyze.ts'
import type { DatabaseState } from '../database-state.ts'
import type { DatabaseAddress, HttpRequest, RecordedCall, StopCondition } from '../model.ts'
import { moved, type ObservedCall } from '../plan/move.ts'
import type { Response } from '../protocols/send.ts'
import { Clones } from '../proxy/clones.ts'
import { PgProxy } from '../proxy/proxy.ts'
import type { SavedSession } from '../proxy/session.ts'
import { statementOf } from '../proxy/statements.ts'
import { shapesOf } from '../record/calls.ts'
import type { AdapterChannel } from '../record/channel.ts'
import { type Launched, launch, orUndefinedAfter, type Project, signalAll } from '../record/launch.ts'
import { RowReader } from '../record/recorded-rows.ts'
import { Copy } from './copy.ts'
import { STALL_MS } from './runs.ts'
import type { Server } from './server.ts'

/** How a fork has ended. */
type Outcome =
  | (Omit<Response, 'bytes'> & { readonly remarks?: readonly string[] })
  | {
      /** Why the fork produced no response, as a phrase that follows "the call", such as "does not respond". */
      readonly problem: string
      /** True if the cause may be that the call needs another thread of its test. Threads do not survive a fork. */
      readonly needsThread?: boolean
    }

interface Run {
  readonly key: string
  pid?: number
  /** The name of a thread that is still running after the response, and for which the fork is waiting. */
  thread?: string
  finish(outcome: Outcome): void
}

/** Instructions for one replay of a call, which are sent to the paused test process before it forks. */
interface Order {
  readonly port: number
  readonly aheadMs: number
  /** The request to send in place of the test's own. */
  readonly request: HttpRequest | undefined
}

/** What a test process reports just before it forks an image. */
interface ImageStart {
  readonly key: string
  readonly request: HttpRequest
  /** The process's connections to the proxy, identified by their local ports. */
  readonly connections: readonly { readonly port: number; readonly isAutocommit: boolean }[]
  /** True if the test process has other threads besides the one that forks. */
  readonly hasThreads: boolean
}

interface Image extends ImageStart {
  readonly atMs: number
  /**
   * The statements that the call sent when the test itself ran it. Their ids may differ from those in the recording.
   */
  readonly statements: StepStatement[]
  /** The status that the test itself has received for this call. */
  status?: number
  readonly sessions: (SavedSession | undefined)[]
  /** The port of the connection that has sent each statement. */
  readonly senders: (number | undefined)[]
  /** The requested replays for which no process has been forked yet. */
  readonly orders: (Order & { readonly id: number })[]
  wake?: (value?: unknown) => void
  /** Why the call cannot be replayed, as a whole sentence. */
  problem?: string
  /** Remarks for the report from the latest replay, for example that it did not wait for a library's thread. */
  remarks?: readonly string[] | undefined
}

/**
 * A forked test process is killed if it sends no SQL for this long. This is just under the scheduler's own timeout, so
 * that the user gets a specific error instead of a generic one about a stall.
 */
const SILENT_MS = STALL_MS - 1_000

export class ForkedTests {
  readonly clones = new Clones()
  database!: DatabaseAddress
  ended!: Promise<string>
  readonly #project: Project
  readonly #entry: StopCondition
  readonly #blocked: Set<string>
  readonly #copies = [new Copy(), new Copy()]
  readonly #proxies: PgProxy[] = []
  readonly #copyAtPort = new Map<number, Copy>()
  readonly #images = new Map<string, Image>()
  readonly #rows = new Map<string, DatabaseState>()
  readonly #readers = new Map<string, RowReader>()
  readonly #sessions: (SavedSession | undefined)[] = []
  readonly #runs = new Map<number, Run>()
  /** The database that each process has used last. */
  readonly #targets = new Map<object | undefined, DatabaseAddress>()
  /** The call that each process is making. */
  readonly #current = new Map<object | undefined, string>()
  readonly #missing: Set<string>
  #launched: Launched | undefined
  #count = 0
  #pause = (_: AdapterChannel): void => {}
  readonly #paused = new Promise<AdapterChannel>((resolve) => {
    this.#pause = resolve
  })

  constructor(project: Project, entry: StopCondition, blocked: Set<string>) {
    this.#project = project
    this.#entry = entry
    this.#blocked = blocked
    this.#missing = new Set(entry.operations)
  }

  async launch(): Promise<void> {
    this.#launched = await launch(this.#project, {
      role: 'forked',
      settings: { entry: this.#entry },
      clones: this.clones,
      handler: {
        handle: async (session, group) => {
          const {
            login: { owner },
            target,
          } = session
          const isOther = this.#targets.get(owner)?.database !== target.database
          this.#targets.set(owner, target)
          if (isOther) await this.#readRows(owner)
          const image = this.#images.get(this.#current.get(owner) ?? '')
          if (group.sql !== undefined) {
            image?.statements.push({ task: '', ...statementOf(group) })
            image?.senders.push(session.clientPort)
          }
          session.reply(await group.run())
        },
      },
      handlersOf: (channel) => ({
        image: (start: ImageStart) => this.#save(channel(), start),
        claim: ({ port, key, cache }: { port: number; key: string; cache: string }) =>
          void this.#copyAtPort.get(port)?.cacheKeys.set(key, cache),
        passed: async ({ key, status }: { key: string; status: number }) => {
          markHeldSessions(Object.assign(this.#images.get(key) as Image, { status }))
          this.#current.delete(channel())
          this.#missing.delete(key)
          if (this.#missing.size === 0) await new Promise(() => this.#pause(channel()))
        },
        next: async (key: string) => {
          const image = this.#images.get(key) as Image
          if (image.orders.length === 0) await new Promise((wake) => Object.assign(image, { wake }))
          return image.orders.shift()
        },
        started: ({ id, pid }: { id: number; pid: number }) => {
          const run = this.#runs.get(id)
          if (run === undefined) return signalAll('SIGKILL', [pid])
          run.pid = pid
          void channel().closed.then(() => run.finish({ problem: 'has crashed' }))
        },
        waits: ({ id, thread }: { id: number; thread: string }) =>
          void Object.assign(this.#runs.get(id) ?? {}, { thread }),
        failed: ({ key, problem }: { key: string; problem: string }) => {
          Object.assign(this.#images.get(key) as Image, { problem })
          for (const run of this.#runs.values()) if (run.key === key) run.finish({ problem })
        },
        finished: ({ id, ...outcome }: Outcome & { id: number }) => this.#runs.get(id)?.finish(outcome),
        outside: (target: string) => this.#missing.size === 0 && Boolean(this.#blocked.add(target)),
      }),
    })
    this.ended = this.#launched.ended.then(() => this.notReady(), errorText)
  }

  notReady(): string {
    const [key] = this.#missing
    return (
      `the second run of the command ${key === undefined ? 'has exited' : `did not reach the call ${key}`}; ` +
      `its output ends with: ${this.#launched?.output()}`
    )
  }

  /** Waits until the tests have forked at every required call. Returns two servers, which replay call A and call B. */
  async servers(): Promise<[Server, Server]> {
    const paused = await Promise.race([this.#paused, this.ended])
    if (typeof paused === 'string') throw new Error(paused)
    const database = this.#targets.get(paused)
    if (database === undefined)
      throw new Error('the tests have not connected to PostgreSQL through the proxy')
    this.database = database
    for (const session of (this.#launched as Launched).proxy.sessions) {
      // Commit the paused test's transaction. It may have created the tables, which the forks could not see otherwise.
      if (session.login.owner === paused)
        await orUndefinedAfter(
          SILENT_MS,
          session.borrow((query) => query('commit')).catch(() => {}),
        )
      session.end(true)
    }
    const servers = this.#copies.map(async (copy): Promise<Server> => {
      const clones = {
        of: async (given: DatabaseAddress) => ({ ...given, ssl: database.ssl, database: database.database }),
        confine: this.clones.confine.bind(this.clones),
      }
      const proxy = new PgProxy(copy, clones, this.#project.progress, this.#sessions)
      this.#proxies.push(proxy)
      const port = await proxy.route(database)
      copy.phase = 'searching'
      copy.timing.endsWithResponse = true
      this.#copyAtPort.set(port, copy)
      return {
        copy,
        operations: this.#rows,
        timeOf: (image) => this.#images.get(image)?.atMs ?? 0,
        requestOf: (image, into) => this.#requestOf(image, into),
        perform: ({ image = '' }, aheadMs, into) => {
          const request = into === undefined ? undefined : this.#requestOf(image, into)
          return this.#perform(into ?? image, { port, aheadMs, request })
        },
      }
    })
    return (await Promise.all(servers)) as [Server, Server]
  }

  async stop(): Promise<void> {
    await this.#launched?.stop()
    for (const run of this.#runs.values()) run.finish({ problem: 'was stopped' })
    for (const proxy of this.#proxies) proxy.close()
  }

  /**
   * Saves the rows before a call, and the state of the process's database sessions. Returns a number for each saved
   * session, with which a fork later asks the proxy to restore it.
   */
  async #save(owner: AdapterChannel, start: ImageStart): Promise<number[]> {
    const { key, connections } = start
    const image: Image = { ...start, atMs: Date.now(), statements: [], sessions: [], senders: [], orders: [] }
    this.#images.set(key, image)
    this.#current.set(owner, key)
    await this.#readRows(owner)
    const open = [...(this.#launched as Launched).proxy.sessions]
    const saved = await Promise.all(
      connections.map(({ port }) => open.find((one) => one.clientPort === port)?.save()),
    )
    image.sessions.push(...saved)
    return saved.map((one) => this.#sessions.push(one) - 1)
  }

  async #readRows(owner: object | undefined): Promise<void> {
    const key = this.#current.get(owner)
    const target = this.#targets.get(owner)
    if (key === undefined || target === undefined) return
    const reader = this.#readers.get(target.database) ?? new RowReader(target)
    this.#readers.set(target.database, reader)
    const own = [...(this.#launched as Launched).proxy.sessions].filter(({ login }) => login.owner === owner)
    this.#rows.set(key, await reader.read(own).finally(() => reader.close()))
  }

  #requestOf(key: string, into: string | undefined): HttpRequest {
    return into === undefined
      ? (this.#images.get(key) as Image).request
      : moved(this.#callOf(key), this.#callOf(into))
  }

  #callOf(key: string): ObservedCall {
    return { ...(this.#images.get(key) as Image), state: this.#rows.get(key) }
  }

  async #perform(key: string, order: Order): ReturnType<Server['perform']> {
    const image = this.#images.get(key) as Image
    const outcome = image.problem === undefined ? await this.#fork(image, order) : undefined
    if (outcome === undefined || image.problem !== undefined) throw new Error(image.problem)
    if (!('problem' in outcome)) {
      const { remarks, ...response } = outcome
      image.remarks = remarks
      return { response: { ...response, bytes: Buffer.from(response.body) } }
    }
    // The process was sending a request from another test. It may still be able to replay its own request, so do not
    // mark it as broken.
    if (order.request !== undefined) throw new Error(`it ${outcome.problem} in another test`)
    const cause = outcome.needsThread ? '. Threads do not survive a fork: use --serve' : ''
    image.problem = `the call ${key} ${outcome.problem} in a fork of its test${cause}`
    throw new Error(image.problem)
  }

  /** Returns why a fork of this image has failed, if one has. No result that involves the call can be trusted then. */
  problemOf(key = ''): string | undefined {
    return this.#images.get(key)?.problem
  }

  /** Returns the remarks for the report from the latest replay of this call. */
  remarksOf(key = ''): readonly string[] {
    return this.#images.get(key)?.remarks ?? []
  }

  /** True if the test itself has made this call with the same status and statements as in the recording. */
  isAsRecorded(call: RecordedCall): boolean {
    const image = this.#images.get(call.image ?? '')
    return image?.status === call.status && shapesOf(call).every((one) => shapesOf(image).includes(one))
  }

  async #fork(image: Image, order: Order): Promise<Outcome> {
    const id = ++this.#count
    const beganMs = performance.now()
    const finished = new Promise<Outcome>((finish) => this.#runs.set(id, { key: image.key, finish }))
    image.orders.push({ id, ...order })
    image.wake?.()
    const leftMs = () =>
      Math.max(beganMs, ...this.#copies.map(({ activity }) => activity.lastStatementMs)) +
      SILENT_MS -
      performance.now()
    let outcome: Outcome | undefined
    while (outcome === undefined && leftMs() > 0) outcome = await orUndefinedAfter(leftMs(), finished)
    const { pid, thread } = this.#runs.get(id) as Run
    if (pid !== undefined) signalAll('SIGKILL', [pid])
    this.#runs.delete(id)
    if (outcome !== undefined) return outcome
    return thread === undefined
      ? { problem: 'does not respond', needsThread: image.hasThreads }
      : { problem: `leaves the thread "${thread}" running` }
  }
}

/**
 * Records how a forked process must restore the transaction of each database session:
 * - `isHeldByTest`: the call never commits or rolls back, so any open transaction belongs to the test. The fork starts
 *   outside that transaction, as a request does in production.
 * - `beginsItself`: the call begins its own transactions. If it leaves that to its driver, the proxy has to send BEGIN.
 */
function markHeldSessions({ connections, statements, senders, sessions }: Image): void {
  for (const [at, { port, isAutocommit }] of connections.entries()) {
    const session = sessions[at]
    const sent = statements.filter((_, step) => senders[step] === port)
    if (session === undefined) continue
    session.isHeldByTest = !sent.some((one) => hasKind(one, 'commit') || hasKind(one, 'rollback'))
    // If the call starts with a savepoint, that normally stands for a BEGIN inside the test's transaction. SQLAlchemy
    // is an exception, because its savepoint may be a nested transaction that the application has asked for.
    const { kind, savepoint = '' } = analyze(sent[0]?.text ?? '')[0] ?? {}
    session.beginsItself = isAutocommit || (kind === 'savepoint' && !savepoint.startsWith('sa_savepoint_'))
  }
}
