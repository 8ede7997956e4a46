/**
 * The values that the `holdfast` process and the application's processes exchange. See docs/design/hunt-at-the-wire.md.
 *
 * A hunt records the user's tests once, and then repeats pairs of the recorded calls to search for races.
 * - A *call* is an HTTP request, a job, or a run of `hunt.operation`. An *action* is a call in repeatable form.
 * - An *adapter* is the code that the hunt loads into each process of the application.
 * - A *copy* is a further start of the application. A search runs its calls A and B in two copies.
 * - An *entry* is the point at which the tests of a copy are paused, so that their process can repeat calls.
 * - An *image* is a forked Python or Ruby test process that waits just before one call, and repeats it on demand.
 * - A *conflict* is a set of statements of two calls that may race.
 * - A *split* is a schedule in which one call is interrupted once, and the whole other call runs in the gap.
 * - A *serial order* runs one call after the other. A race ends differently from both serial orders.
 */
import { createHash } from 'node:crypto'
import type { RaceFinding, RaceReport } from '../race/index.ts'
import type { Frame, StepStatement } from '../race/scheduler/task.ts'
import type { SqlCatalog } from '../sql/catalog.ts'
import type { DatabaseState } from './database-state.ts'

/** The environment variable that holds the `AdapterSettings`. */
export const SETTINGS_VARIABLE = 'HOLDFAST_HUNT'

/**
 * The type byte of an extra message that the Node adapter inserts into a connection to PostgreSQL. The message tells
 * the proxy who sends the next statements (see `Note`). PostgreSQL's protocol does not use this byte.
 */
export const NOTE_MESSAGE = 'L'

/**
 * The `method` with which a Thrift call is recorded as an `HttpRequest`. The `url` is then the name of the function.
 */
export const THRIFT = 'THRIFT'

/**
 * A request may go on sending SQL after its response. A statement still belongs to the request if it follows the
 * response, or the previous statement, within this time.
 */
export const TRAIL_MS = 60

/** The recording omits SQL parameters with more characters than this, because such values rarely identify a row. */
export const KEY_LENGTH_MAX = 200

export interface AdapterSettings {
  readonly socket: string
  readonly root: string
  /** Outside servers that requests may use, as `host:port`, `localhost` or `any`. */
  readonly allow: readonly string[]
  /**
   * The local ports that were already listening when the hunt started. `--allow localhost` does not admit them, because
   * such a port may be a tunnel to production.
   */
  readonly earlierPorts: readonly number[] | undefined
  /**
   * Why the process was started:
   * - `tests`: the user's command, while it is recorded.
   * - `server`: the server of --serve, while it is recorded.
   * - `copy`: that server during a search, which starts it twice.
   * - `paused`: the user's command during a search, which starts it twice and pauses it at `entry`.
   * - `forked`: Python or Ruby tests during a search, which starts them once and forks them into images.
   */
  readonly role: 'tests' | 'server' | 'copy' | 'paused' | 'forked'
  /** True if the hunt starts the application's server itself, because the user has passed --serve. */
  readonly isServed: boolean
  readonly entry?: StopCondition
  /** Two copies cannot listen on the same port. Maps each fixed port of the application to this copy's free port. */
  readonly ports?: Readonly<Record<string, number>>
}

export interface ServerAddress {
  /** A name, an IP address, or the folder of a Unix socket. Empty for the default of libpq. */
  readonly host: string
  readonly port: number
  readonly sslmode?: string | undefined
}

/** The connection options of a `pg` client. They include the password, so they are never written to a file. */
export interface DatabaseAddress {
  readonly host: string
  readonly port: number
  readonly database: string
  readonly user: string
  readonly password: () => Promise<string>
  ssl: false | { readonly rejectUnauthorized: boolean }
}

/** A database that the application has used. */
export interface UsedDatabase {
  /** The database as the application has named it. */
  readonly address: DatabaseAddress
  /** The database to which the proxy has really connected the application. This may be a clone of `address`. */
  readonly target: DatabaseAddress
}

export interface HttpRequest {
  readonly method: string
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  readonly encoding: 'utf8' | 'base64'
}

/** A request or an operation, with everything that is needed to repeat it. */
export interface Action {
  readonly name: string
  readonly request?: HttpRequest | undefined
  /** For a call of `hunt.operation`, its name and the number of the call: `settle#2` is the second call of `settle`. */
  readonly operation?: string | undefined
  /** For a call of a Python or Ruby test, the key of its image: `test_pay#2` is the second call of `test_pay`. */
  readonly image?: string | undefined
  /** The recorded HTTP status. For an operation, this is 200 if it returned and 500 if it threw. */
  readonly status: number
  /** The tables that the recorded run wrote. */
  readonly writes: readonly string[]
  /**
   * The tables whose writes the recorded run did not roll back. A repeat of the action must commit its writes to them.
   */
  readonly kept?: readonly string[] | undefined
  /**
   * True if this request was recorded in another test than the scenario's first action, and is sent with that action's
   * ids, so that both address the same rows. See `plan/move.ts`.
   */
  readonly isMoved?: boolean | undefined
  /** The login request that issued the credentials for this action. */
  readonly login?: Login | undefined
}

interface Login {
  readonly request: HttpRequest
  readonly issued: IssuedCredentials
  readonly state: DatabaseState
}

/** Possible credentials in a response, keyed by the cookie, JSON field or header that contains them. */
export type IssuedCredentials = Readonly<Record<string, string>>

export interface CallStart extends Pick<Action, 'image'> {
  /** The memory of the test's process. It limits how many images can exist at once. */
  readonly memoryBytes?: number | null
  /** The test file or main script, relative to the project. If `image` is set, this is the name of the test instead. */
  readonly script: string
  readonly isTest: boolean
  readonly operation?: string | undefined
  /** The index of the HTTP server within its process, in the order of the `listen` calls. */
  readonly server?: number | undefined
}

export interface CallEnd extends Pick<Action, 'name' | 'request' | 'status'> {
  /** The pattern of the route. */
  readonly route?: string | undefined
  readonly issued?: IssuedCredentials | undefined
}

/** One recorded request or operation. */
export interface RecordedCall extends CallStart, CallEnd, Pick<Action, 'kept' | 'isMoved'> {
  readonly id: number
  readonly atMs: number
  /** The SQL that the call has sent. `frames` is the call stack of a statement, if the adapter has reported one. */
  readonly statements: readonly (StepStatement & { readonly frames?: readonly Frame[] | undefined })[]
  /** The number of transactions in which the call may have written. */
  readonly commits: number
  /** Reasons why the call cannot be repeated. */
  readonly obstacles: ReadonlySet<string>
  /** The outside services that the call has used, and that --allow does not admit. `obstacles` mentions them too. */
  readonly blocked?: readonly string[]
  readonly database: UsedDatabase | undefined
  /** The rows before the call. */
  readonly state: DatabaseState | undefined
}

/**
 * Defines an entry: where to pause the application for a search. The application is paused as soon as all of these
 * conditions are met.
 */
export interface StopCondition {
  readonly script: string
  readonly isForked?: boolean
  /** Runs only a part of the suite: these tests if `isForked` is set, and otherwise this one file of Jest or Vitest. */
  readonly tests?: readonly string[] | undefined
  /** The keys of the operations that must have been called. If `isForked` is set, the keys of the images to make. */
  readonly operations: readonly string[]
  /** The method and path of a request that must arrive, where `*` stands for any one segment. */
  readonly request?: string | undefined
  /**
   * Pause at the nth request that matches `request`. The first is 1. The copy then reports that request and the rows
   * before it, so that the search can use them in place of the recorded ones.
   */
  readonly occurrence?: number | undefined
  /** The index of an HTTP server that must be listening. */
  readonly server?: number | undefined
  /** The fixed ports on which the command listens. */
  readonly ports?: readonly number[] | undefined
}

/**
 * The entry at the first request of any test file, which is reached soonest. One server usually has all routes, so most
 * searches can run there.
 */
export const EARLIEST: StopCondition = { script: '*', operations: [], request: '*' }

/** Two actions to interleave, with the time and the database state just before the first action. */
export interface HuntScenario {
  readonly actions: readonly [Action, Action]
  readonly atMs: number
  readonly state: DatabaseState
  /** True if the copies are paused just before the first action, inside its test. See `plan/own-test.ts`. */
  readonly isInOwnTest?: boolean | undefined
  /**
   * Set if the copies are paused in another test, which has stubbed the sign-in. These ids of the actions are replaced
   * by the ids of that test, so that the stubbed user fits the rows. See `plan/borrowed-stub.ts`.
   */
  readonly borrowedIds?: readonly BorrowedId[] | undefined
  /**
   * The names of the actions' statements that many routes send, probably from a middleware. Set only if the recording
   * has no call stacks to show such shared code. See `search/findings/identity.ts`.
   */
  readonly shared?: readonly string[] | undefined
}

/** A primary key from the recording, and the row of the paused test whose key replaces it. */
export interface BorrowedId {
  readonly value: string
  readonly table: string
  readonly column: string
  /** The position of the paused test's row in its table, counted from the end. The last row is 0. */
  readonly fromLast: number
}

/** A request to check for crashes, followed by the requests that came after it in the recording. */
export interface CrashScenario extends Omit<HuntScenario, 'actions'> {
  readonly actions: readonly [Action, ...Action[]]
  /** The rows before the second action. */
  readonly after: DatabaseState | undefined
  /** The tables that hold login sessions. The check ignores changes to them. */
  readonly sessions: readonly string[]
}

export interface RemedySearch {
  /** The race for which to try fixes. This must be the very object that an earlier search has returned. */
  readonly finding: RaceFinding
  readonly seconds: number
}

export type PairVerdict =
  | {
      readonly kind: 'searched'
      readonly scenario: HuntScenario
      /** The actions, with the requests that were really sent. */
      readonly calls: readonly Pick<Action, 'name' | 'request'>[]
      /** The result of exploring the suspicious schedules. Undefined if each split has ended like a serial order. */
      readonly report: RaceReport | undefined
      /** The schema's keys and views, by which the statements in `report` are interpreted. */
      readonly catalog: SqlCatalog
      /**
       * One sentence for each expected write that did not happen or was not committed. If there is one, a search
       * without a finding does not count as passed.
       */
      readonly untested: readonly string[]
      /** The ids of the actions' conflicts. If the search has paused, those whose splits have not run are omitted. */
      readonly conflicts: readonly string[]
      /** The names of the statements that the serial orders have sent. See `Use.statement` in `plan/uses.ts`. */
      readonly statements: readonly string[]
      /** True if the second action was refused in the recording, but succeeds when it runs before the first. */
      readonly passesFirst: boolean
      /** True if some split has differed from the serial orders only in the body of a response. */
      readonly hasNotes: boolean
      /** False if the search has paused to let other routes run, or has run out of time. */
      readonly isComplete: boolean
      /** True if the actions worked only after their logins were repeated. */
      readonly needsLogin: boolean
      /** The tables that the actions use, including those that the application has read into a cache. */
      readonly tables: readonly string[]
      /** The tables in which the actions have used a common row. */
      readonly met: readonly string[]
      /** Remarks on what the search could not see, such as fields that vary by chance. */
      readonly ignored: readonly string[]
    }
  /**
   * The search has no result. `apart` means that the two actions need different test data, so they cannot run together.
   * `doubtful` means that the test locks differently from production, so the result says nothing. `unknown` means that
   * the actions could not be repeated.
   */
  | {
      readonly kind: 'apart' | 'doubtful' | 'unknown'
      readonly reason: string
      readonly remedy?: string
      /** The outside services that the actions have tried to call, if that is the reason. */
      readonly blocked?: readonly string[]
    }

/** A conflict that the hunt cannot decide with the existing tests. The user must add a test or accept the gap. */
export interface Gap {
  /** Stays the same between hunts: it depends only on the two routes, and on the table in which they shared no row. */
  readonly id: string
  readonly pair: readonly string[]
  readonly reason: string
  readonly remedy: string
}

/**
 * Says which of two calls has sent a statement, if both run in one process. `own` is the call of that copy. `guest` is
 * the call that would normally run in the second copy.
 */
export type Lane = 'own' | 'guest'

/** The header with which the search tells the adapter the `Lane` of a request. The application does not see it. */
export const LANE_HEADER = 'x-holdfast-lane'

export const ONE_PROCESS =
  'A and B ran in one process, because their values differ between runs. A mutex in memory would have protected them'

export function databaseName({ database, host, port }: DatabaseAddress): string {
  return `"${database}" on ${host === 'localhost' ? '127.0.0.1' : host}:${port}`
}

export function digest(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, 32)
}
