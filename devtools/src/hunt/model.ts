/**
 * The values that the `holdfast` process and the application's processes exchange. See devtools/docs/design/hunt-at-the-wire.md.
 *
 * A hunt records one run of the user's tests, and then replays pairs of the recorded calls to search for races.
 * - A *call* is an HTTP request, a job, or a run of `hunt.operation`. An *action* holds what is needed to replay a
 *   call.
 * - An *adapter* is the code that the hunt loads into each process of the application.
 * - A *copy* is an instance of the application that is started for the search. Calls A and B each run in their own
 *   copy.
 * - An *entry* is the point at which a copy's tests are paused, so that the search can replay calls in their process.
 * - An *image* is a forked Python or Ruby test process that is paused just before one call, and replays it on demand.
 * - A *conflict* is a possible race: statements of two calls that access the same data.
 * - A *schedule* is one interleaving of the statements of two calls.
 * - A *split* is a schedule in which one call is interrupted once, while the other runs from start to finish.
 * - A *serial order* runs one call after the other. A schedule shows a race if its outcome matches neither serial
 *   order.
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
   * The local ports that were already listening when the hunt started. `--allow localhost` does not permit them,
   * because such a port may be a tunnel to production.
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
  /** The database that the application asked to connect to. */
  readonly address: DatabaseAddress
  /** The database to which the proxy actually connected the application. This may be a clone of `address`. */
  readonly target: DatabaseAddress
}

export interface HttpRequest {
  readonly method: string
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
  readonly encoding: 'utf8' | 'base64'
}

/** A request or an operation, with everything that is needed to replay it. */
export interface Action {
  readonly name: string
  readonly request?: HttpRequest | undefined
  /** For a call of `hunt.operation`, its name and the number of the call: `settle#2` is the second call of `settle`. */
  readonly operation?: string | undefined
  /**
   * Set for a call in a Python or Ruby test. Identifies the forked process that can replay the call: `test_pay#2` is
   * paused before the second call of `test_pay`.
   */
  readonly image?: string | undefined
  /** The recorded HTTP status. For an operation, this is 200 if it returned and 500 if it threw. */
  readonly status: number
  /** The tables that the recorded run wrote. */
  readonly writes: readonly string[]
  /** The tables that the recorded call wrote without rolling back. A replay must commit its writes to these tables. */
  readonly kept?: readonly string[] | undefined
  /**
   * True if this request comes from a different test than the scenario's first action. Its ids are then replaced with
   * the first action's ids, so that both use the same rows. See `plan/move.ts`.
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
  /** The memory usage of the test process, which limits how many forks of it the search can keep at once. */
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
  /** Reasons why the call cannot be replayed. */
  readonly obstacles: ReadonlySet<string>
  /** The outside services that the call has used, and that --allow does not permit. `obstacles` mentions them too. */
  readonly blocked?: readonly string[]
  readonly database: UsedDatabase | undefined
  /** The rows before the call. */
  readonly state: DatabaseState | undefined
}

/**
 * Says where to pause the user's command, so that the search can replay calls in its process. This point is called an
 * *entry*. The command is paused as soon as all of these conditions are met.
 */
export interface StopCondition {
  readonly script: string
  readonly isForked?: boolean
  /** Runs only a part of the suite: these tests if `isForked` is set, and otherwise this one file of Jest or Vitest. */
  readonly tests?: readonly string[] | undefined
  /**
   * The calls of `hunt.operation` that the command must have reached, such as `settle#2`. If `isForked` is set, these
   * are instead the calls before which the tests must fork, such as `test_pay#2`.
   */
  readonly operations: readonly string[]
  /** The method and path of a request that must arrive, where `*` stands for any one segment. */
  readonly request?: string | undefined
  /**
   * Pause at the nth request that matches `request`, counting from 1. The search then uses that request and the current
   * rows instead of the recorded ones.
   */
  readonly occurrence?: number | undefined
  /**
   * Wait until this HTTP server is listening. A process's servers are numbered in the order of their `listen` calls.
   */
  readonly server?: number | undefined
  /** The fixed ports on which the command listens. */
  readonly ports?: readonly number[] | undefined
}

/**
 * Pauses the tests at their very first request, whichever file sends it. This is the quickest point to reach, and it
 * works for most searches because one server usually handles all routes.
 */
export const EARLIEST: StopCondition = { script: '*', operations: [], request: '*' }

/** Two actions to interleave, with the time and the database state just before the first action. */
export interface HuntScenario {
  readonly actions: readonly [Action, Action]
  readonly atMs: number
  readonly state: DatabaseState
  /**
   * True if the first action is replayed inside the test that originally sent it, for example because it needs that
   * test's stubbed login. See `plan/own-test.ts`.
   */
  readonly isInOwnTest?: boolean | undefined
  /**
   * Set if the actions run inside a different test, which stubs the logged-in user. Lists the recorded ids to replace
   * with that test's ids, so that the stubbed user exists in the database. See `plan/borrowed-stub.ts`.
   */
  readonly borrowedIds?: readonly BorrowedId[] | undefined
  /**
   * The statements that probably come from a middleware, because many other routes send them too. They let the report
   * show a race in that middleware once instead of once per route. Not set if the recording has call stacks, because
   * those identify shared code directly. See `search/findings/identity.ts`.
   */
  readonly shared?: readonly string[] | undefined
}

/** A recorded primary key (`value`), and where to find its replacement among the rows of the paused test. */
export interface BorrowedId {
  readonly value: string
  readonly table: string
  readonly column: string
  /** The position of the row with the replacement key, counted from the end of its table. The last row is 0. */
  readonly fromLast: number
}

/** A request to check for crashes, followed by the requests that came after it in the recording. */
export interface CrashScenario extends Omit<HuntScenario, 'actions'> {
  readonly actions: readonly [Action, ...Action[]]
  /** The recorded rows after the checked request, from which the following requests start. */
  readonly after: DatabaseState | undefined
  /** The tables that hold login sessions. The check ignores changes to them. */
  readonly sessions: readonly string[]
}

export interface RemedySearch {
  /** The race for which to try fixes. It is looked up by identity, so pass the same object that the search returned. */
  readonly finding: RaceFinding
  readonly seconds: number
}

export type PairVerdict =
  | {
      readonly kind: 'searched'
      readonly scenario: HuntScenario
      /** The actions, with the requests that were actually sent. */
      readonly calls: readonly Pick<Action, 'name' | 'request'>[]
      /** The result of exploring the suspicious schedules. Undefined if no schedule needed to be explored. */
      readonly report: RaceReport | undefined
      /** The schema's keys and views, which are needed to interpret the statements in `report`. */
      readonly catalog: SqlCatalog
      /**
       * A message for each expected write that did not happen or was not committed. Unless this list is empty, the
       * search does not pass even if it finds no race.
       */
      readonly untested: readonly string[]
      /**
       * The ids of the possible races between the two calls. If the search ran out of time, the untested ones are
       * omitted.
       */
      readonly conflicts: readonly string[]
      /**
       * A hash of each statement that the actions sent when they ran one after the other. This shows whether the replay
       * reached the statements that may race. See `Use.statement` in `plan/uses.ts`.
       */
      readonly statements: readonly string[]
      /**
       * True if action B was rejected in the recording, but succeeds when it runs before A. That shows that A caused
       * the rejection, for example by booking the last seat.
       */
      readonly passesFirst: boolean
      /** True if some schedule's outcome differed from the serial orders only in a response body. */
      readonly hasNotes: boolean
      /** False if the search has paused to let other routes run, or has run out of time. */
      readonly isComplete: boolean
      /** True if the actions worked only after their logins were replayed. */
      readonly needsLogin: boolean
      /** The tables that the actions use, including those that the application has read into a cache. */
      readonly tables: readonly string[]
      /** The tables in which both actions accessed the same row. */
      readonly met: readonly string[]
      /** Remarks on what the search could not see, such as fields that vary by chance. */
      readonly ignored: readonly string[]
    }
  /**
   * The search reached no verdict. `kind` says why:
   * - `apart`: the two actions need different test data, so they cannot run together.
   * - `doubtful`: locks work differently in the test than in production, so the result would be meaningless.
   * - `unknown`: the actions could not be replayed.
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
  /** Stable across hunts, because it depends only on the two routes and the table that could not be tested. */
  readonly id: string
  readonly pair: readonly string[]
  readonly reason: string
  readonly remedy: string
}

/**
 * Identifies which of two racing calls sent a statement, if both run in one process. `own` is the call that this
 * process always runs, and `guest` is the call that would normally run in a second process.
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
