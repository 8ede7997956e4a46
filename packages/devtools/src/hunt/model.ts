/** The values that `holdfast` and the application's processes exchange. See docs/design/hunt-at-the-wire.md. */
import { createHash } from 'node:crypto'
import type { RaceFinding, RaceReport } from '../race/index.ts'
import type { Frame, StepStatement } from '../race/scheduler/task.ts'
import type { DatabaseState } from './database-state.ts'

/** The environment variable that holds the `AdapterSettings`. */
export const SETTINGS_VARIABLE = 'HOLDFAST_HUNT'

/** The type of the message with which the Node adapter sends a `Note`. PostgreSQL does not use it. */
export const NOTE_MESSAGE = 'L'

/** The method of a recorded Thrift call. Its `url` is the name of the function. */
export const THRIFT = 'THRIFT'

/** A statement belongs to a request if it follows the response, or the previous statement, within this time. */
export const TRAIL_MS = 60

/** The recording omits longer parameters, because they hardly identify a row. */
export const KEY_LENGTH_MAX = 200

export interface AdapterSettings {
  readonly socket: string
  readonly root: string
  /** Outside servers that requests may use, as `host:port`, `localhost` or `any`. */
  readonly allow: readonly string[]
  /** The local ports that listened when the hunt started. `localhost` does not admit them. */
  readonly earlierPorts: readonly number[] | undefined
  /** `tests` and `server` are recorded. A search uses two of `copy`, which is the server, two of `paused`, or one `forked`. */
  readonly role: 'tests' | 'server' | 'copy' | 'paused' | 'forked'
  /** True with --serve. */
  readonly isServed: boolean
  readonly entry?: StopCondition
  /** The ports that a copy uses in place of fixed ports. */
  readonly ports?: Readonly<Record<string, number>>
}

export interface ServerAddress {
  /** A name, an IP address, or the folder of a Unix socket. Empty for the default of libpq. */
  readonly host: string
  readonly port: number
  readonly sslmode?: string | undefined
}

/** The options of a `pg` client. They are never written to a file. */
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
  /** The database that the proxy has connected it to. */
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
  /** The name of the operation and the number of the call: `settle#2`. */
  readonly operation?: string | undefined
  /** For a call that is repeated by a fork, its test and its number in that test: `test_pay#2`. */
  readonly image?: string | undefined
  /** The recorded HTTP status. For an operation, this is 200 if it returned and 500 if it threw. */
  readonly status: number
  /** The tables that the recorded run wrote. */
  readonly writes: readonly string[]
  /** The tables whose writes the recorded run did not roll back. A repeat must commit its writes to them. */
  readonly kept?: readonly string[] | undefined
  /** True if the request comes from another test, and is sent with the keys of the first action. See `move.ts`. */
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
  /** The size of the process that would be forked. */
  readonly memoryBytes?: number | null
  /** The test file or main script, relative to the project. With `image`, the test. */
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
  /** `frames` has the callers, if the adapter has reported them. */
  readonly statements: readonly (StepStatement & { readonly frames?: readonly Frame[] | undefined })[]
  /** The number of transactions in which the call may have written. */
  readonly commits: number
  /** Reasons why the call cannot be repeated. */
  readonly obstacles: ReadonlySet<string>
  /** The outside services that the call has used, and that --allow does not admit. Each is an obstacle too. */
  readonly blocked?: readonly string[]
  readonly database: UsedDatabase | undefined
  /** The rows before the call. */
  readonly state: DatabaseState | undefined
}

/**
 * Defines where to pause the application for a search. This point is also called the entry. The application
 * is paused as soon as all of these conditions are met.
 */
export interface StopCondition {
  readonly script: string
  readonly isForked?: boolean
  /** The only tests that a forked command runs, or the only file of Jest or Vitest. */
  readonly tests?: readonly string[] | undefined
  /** The operations that must have been called, or the images that must exist. */
  readonly operations: readonly string[]
  /** The method and path of a request that must arrive, where `*` stands for any one segment. */
  readonly request?: string | undefined
  /** Which of the requests that fit must arrive, from 1. The copy then reports that request, and its rows. */
  readonly occurrence?: number | undefined
  /** The index of an HTTP server that must be listening. */
  readonly server?: number | undefined
  /** The fixed ports on which the command listens. */
  readonly ports?: readonly number[] | undefined
}

/** The first request of any test file. One server usually has all routes, so most searches can run there. */
export const EARLIEST: StopCondition = { script: '*', operations: [], request: '*' }

/** Two actions to interleave, with the time and the database state just before the first action. */
export interface HuntScenario {
  readonly actions: readonly [Action, Action]
  readonly atMs: number
  readonly state: DatabaseState
  /** True if the first action is the request at which the copies are paused. See `plan/own-test.ts`. */
  readonly isInOwnTest?: boolean | undefined
  /** Set if the actions use the stub of another test, in which the copies are paused. See `plan/borrowed-stub.ts`. */
  readonly borrowedIds?: readonly BorrowedId[] | undefined
  /** The statements of the actions that many routes share, if no lines are known. See `identity.ts`. */
  readonly shared?: readonly string[] | undefined
}

/** A recorded primary key, and the row of the paused test whose key replaces it. */
export interface BorrowedId {
  readonly value: string
  readonly table: string
  readonly column: string
  /** The place of that row in its table. The last row is 0. */
  readonly fromLast: number
}

/** A request to check for crashes, followed by the requests that came after it in the recording. */
export interface CrashScenario extends Omit<HuntScenario, 'actions'> {
  readonly actions: readonly [Action, ...Action[]]
  /** The rows before the second action. */
  readonly after: DatabaseState | undefined
  /** The tables that hold sessions. */
  readonly sessions: readonly string[]
}

export interface RemedySearch {
  /** A finding of an earlier search, as that search has returned it. */
  readonly finding: RaceFinding
  readonly seconds: number
}

export type PairVerdict =
  | {
      readonly kind: 'searched'
      readonly scenario: HuntScenario
      /** The actions, with the requests that were really sent. */
      readonly calls: readonly Pick<Action, 'name' | 'request'>[]
      /** Undefined if each split has ended like a serial order. */
      readonly report: RaceReport | undefined
      /** The suspected writes that did not happen or were not committed. With these, the search cannot pass. */
      readonly untested: readonly string[]
      /** The ids of the conflicts that the actions have had, without those that a paused search has yet to run. */
      readonly conflicts: readonly string[]
      /** The `statement` of each use in the serial orders. */
      readonly statements: readonly string[]
      /** True if the refused action succeeds when it goes first. */
      readonly passesFirst: boolean
      /** True if a body has differed in a split. */
      readonly hasNotes: boolean
      /** False if the search has paused, or has run out of time. */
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
   * `apart` means that the two actions need different test data, so they cannot run together. `doubtful` means
   * that the test locks differently from production, so that the result of the search says nothing.
   */
  | {
      readonly kind: 'apart' | 'doubtful' | 'unknown'
      readonly reason: string
      readonly remedy?: string
      /** The outside services that the actions have tried to call, if that is the reason. */
      readonly blocked?: readonly string[]
    }

/** A conflict that the tests cannot decide. */
export interface Gap {
  /** Depends only on the two routes, and on the table in which they did not meet. */
  readonly id: string
  readonly pair: readonly string[]
  readonly reason: string
  readonly remedy: string
}

/** Tells two calls in one process apart. The guest would otherwise run in the second copy. */
export type Lane = 'own' | 'guest'

/** Names the `Lane` of a request. The adapter removes this header. */
export const LANE_HEADER = 'x-holdfast-lane'

export const ONE_PROCESS =
  'A and B ran in one process, because their values differ between runs. A mutex in memory would have protected them'

export function databaseName({ database, host, port }: DatabaseAddress): string {
  return `"${database}" on ${host === 'localhost' ? '127.0.0.1' : host}:${port}`
}

export function digest(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('hex').slice(0, 32)
}
