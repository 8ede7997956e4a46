/**
 * Reports code outside the command line that writes to the console, reads the environment or exits the
 * process, and production code that sets its own timers or calls `AbortSignal.any`.
 */
import { locate, sourceOf } from './sources.mjs'
import { filesUnder, SOURCES } from './tool.mjs'

const PRODUCTION = 'src/'

/** The command lines, the entry point of a child process, and the browser app. */
const PROGRAMS = /^(devtools\/)?src\/(cli\/|hunt\/adapters\/node\/main\.ts|studio\/app\/)/

/**
 * Background work must use the timers and back-off of primitives/worker, so that it all starts, retries and
 * stops in the same way. The files in TIMING_FILES are exempt, because they only retry or time out a single
 * call.
 */
const TIMING_FOLDERS = /^(core|primitives\/worker|api\/testing)\//
const TIMING_FILES = {
  'store/transaction/run-transaction.ts': 'retries one transaction',
  'store/transaction/citus-visibility.ts': 'repeats the check for which one attempt waits',
  'store/migrations/migration-runner.ts': 'retries one step of a migration',
  'primitives/callback/run-application-code.ts': 'pings transactions while their callbacks run',
  'store/engine/deadline.ts': 'limits one transaction',
  'store/engine/own-callback.ts': 'yields before one transaction on SQLite',
  'store/orm/gate.ts': 'limits the wait of one COMMIT, and yields once after a ROLLBACK',
  'store/transaction/outside/outside-write.ts': 'limits the wait of one write',
  'integrations/libraries/guards/prisma-writes.ts': 'yields once, to gather the requests of one batch',
  'work/saga/captured-values.ts': 'limits one dry run',
  'store/sqlite/sqlite-join.ts': 'waits for the end of one transaction',
  'api/adapter/from-adapter.ts': 'waits for the end of one transaction',
  'api/adapter/overdue-connections.ts': 'waits for the end of one transaction',
  'store/postgres/postgres-sockets.ts': 'limits one connect',
  'work/replay/promises/code-promises.ts': 'yields once, so that Node reports unhandled rejections',
  'work/replay/promises/floating-rejections.ts': 'yields once, so that Node reports unhandled rejections',
  'work/job/job-attempt.ts': 'yields once, so that code can begin its next transaction',
  'store/listener.ts': 'reopens the connection for notifications',
  'store/postgres/postgres-urgent.ts': 'retries one connection, for which statements wait',
  'concurrency/lock/store/shared-renewals.ts': 'gathers the renewals of one statement',
  'store/notifications.ts': 'spaces the notifications of one burst of commits',
  'messaging/queue/step-planner.ts': 'retries one step, while its loop stores acknowledgments',
  'concurrency/optimistic/merge.ts': 'retries one update',
  'concurrency/lock/acquire.ts': 'retries one acquire',
  'concurrency/lock/fencing.ts': 'retries the record of one grant',
  'concurrency/lock/local-queue.ts': 'limits the wait of one acquire',
  'concurrency/lock/withdraw.ts': 'retries one withdrawal',
  'concurrency/lock/renewal.ts': 'renews one lock, which often lives for milliseconds',
  'work/replay/active-calls.ts': 'ends one sleep of a saga',
  'work/attempts/single-attempt.ts': 'limits one attempt',
  'work/saga/transaction.ts': 'retries one call',
  'work/replay/execute.ts': 'limits the code of one aborted saga',
  'work/journal/journal.ts': 'retries one batch of calls, for which their sagas wait',
  'work/attempts/late-attempts.ts': 'forgets one abandoned attempt',
  'work/attempts/retry-policy.ts': 'retries one call',
  'work/replay/run-activity.ts': 'parks one saga',
  'work/replay/cancellation.ts': 'cancels one saga at its deadline',
  'work/replay/timeline.ts': 'limits the wait of one blocked replay',
  'work/replay/retry-statement.ts': 'retries one statement',
  'work/start/results.ts': 'polls while callers wait for results',
  'work/start/start.ts': 'retries one start',
  'two-phase/two-phase.ts': 'retries one two-phase transaction',
  'two-phase/coordinator.ts': 'retries one decision',
}

const mayTime = (path) => TIMING_FOLDERS.test(path) || path in TIMING_FILES

const RULES = [
  {
    pattern: /\bconsole\s*\./g,
    reason: 'only cli may use the console; use the injected log',
    isExempt: (path) => path === `${PRODUCTION}core/diagnostics/log.ts`,
  },
  {
    pattern: /\bprocess\s*\.\s*(?:env|exit|argv)\b/g,
    reason: 'only cli may use process.env, process.exit and process.argv',
    isExempt: (path) =>
      // It keeps the drivers from closing a connection in a process that is already exiting.
      path === `${PRODUCTION}store/sqlite/sqlite-wal.ts` ||
      // It masks the values of secret variables in errors.
      path === `${PRODUCTION}core/text/secrets.ts` ||
      // It searches the PATH for a folder that has both `initdb` and `postgres`.
      path === 'devtools/src/postgres/binaries.ts',
  },
  {
    pattern: /\b(?:setTimeout|setInterval|backoffMs)\b|\bnode:timers\b/g,
    reason: 'timers and back-off belong to primitives/worker',
    isExempt: (path) => !path.startsWith(PRODUCTION) || mayTime(path.slice(PRODUCTION.length)),
  },
  {
    pattern: /\bAbortSignal\s*\.\s*any\(/g,
    reason: 'AbortSignal.any cannot be unlinked; use linkSignals',
    // The one file calls it once, to find out how the runtime reads a signal.
    isExempt: (path) => !path.startsWith(PRODUCTION) || path.endsWith('/watched-signal.ts'),
  },
]

for (const path of SOURCES.flatMap((folder) => filesUnder(folder, '.ts'))) {
  if (PROGRAMS.test(path)) continue
  const text = sourceOf(path)
  for (const { pattern, reason } of RULES.filter(({ isExempt }) => !isExempt(path))) {
    for (const { index } of text.matchAll(pattern)) {
      console.error(`${locate(path, text, index)}  ${reason}`)
      process.exitCode = 1
    }
  }
}
