import { listFences } from '../primitives/fence/stored-fences.ts'
import type { Store } from '../store/store.ts'
import { actOnBatch, planAction, runAction } from './actions/actions.ts'
import { listAudit } from './actions/audit.ts'
import { readHistory } from './history.ts'
import {
  CONFLICTS,
  DEAD_LETTERS,
  MESSAGES,
  parseActor,
  parseAddress,
  parseEventQuery,
  parseHistoryQuery,
  parsePlan,
  parseQuery,
  parseRequest,
  parseRunOptions,
  parseScheduleQuery,
  parseTextInput,
  WORK_FILTER,
} from './input.ts'
import type { Admin } from './model.ts'
import type { ResolvedAdmin } from './options.ts'
import { type BoundedReader, createContext } from './paging/reader.ts'
import { listBlockers, readDatabase } from './queries/database.ts'
import { listDeadLetters, showDeadLetter } from './queries/dead-letters.ts'
import { readFailures } from './queries/failures.ts'
import { readKinds } from './queries/kinds.ts'
import { readLocksAndLeases } from './queries/locks.ts'
import { listMessages, showMessage } from './queries/messages.ts'
import { readDelivery, readOverview } from './queries/overview.ts'
import { pageConflicts, readConflict, readReplica } from './queries/replicas.ts'
import { listSchedules } from './queries/schedules.ts'
import { readTransactions } from './queries/two-phase.ts'
import { groupWork } from './queries/work-counts.ts'
import { readWorkDetails } from './queries/work-details.ts'
import { countMatches, readWorkPage } from './queries/work-list.ts'
import { readWorkers } from './queries/workers.ts'
import { findEvents } from './search/events.ts'
import { matched, withMatch } from './search/exact-match.ts'
import { find } from './search/find.ts'

/** Returns the queries and actions for operators. The object has no state and does not need to be closed. */
export function adminOf(store: Store, options: ResolvedAdmin): Admin {
  const context = createContext(store, options)
  const read = <Given extends unknown[], T>(
    work: (reader: BoundedReader, ...given: Given) => Promise<T>,
    ...given: Given
  ) => context.read((reader) => work(reader, ...given))
  return {
    database: () => readDatabase(store),
    overview: () => readOverview(context),
    find: async (text) => find(context, parseTextInput('admin.find', text)),
    delivery: () => readDelivery(store, context.read),
    messages: async (query) =>
      read(matched('messages', listMessages), ...parseQuery('admin.messages', MESSAGES, query)),
    async message(id) {
      const address = parseAddress(id)
      return address === undefined ? null : read(showMessage, address)
    },
    events: async (query) => read(findEvents, ...parseEventQuery(query)),
    failures: () => readFailures(context.read),
    deadLetters: async (query) =>
      read(matched('dead-letters', listDeadLetters), ...parseQuery('admin.deadLetters', DEAD_LETTERS, query)),
    deadLetter: async (id) => read(showDeadLetter, parseTextInput('admin.deadLetter', id)),
    workGroups: () => read(groupWork),
    work: async (query) =>
      read(matched('work', readWorkPage), ...parseQuery('admin.work', WORK_FILTER, query)),
    async workCounts(given = {}) {
      const [filter] = parseQuery('admin.workCounts', WORK_FILTER, { filter: given })
      return read(async (reader) => countMatches(reader, await withMatch(reader, 'work', filter)))
    },
    workItem: async (id) => read(readWorkDetails, parseTextInput('admin.workItem', id)),
    workers: () => read(readWorkers),
    kinds: () => read(readKinds),
    schedules: async (query) => read(listSchedules, parseScheduleQuery(query)),
    history: async (query) => read(readHistory, parseHistoryQuery(query)),
    blockers: async () => (await read(listBlockers)) ?? [],
    fences: () => read((reader) => listFences(reader.store, 100)),
    locks: async (name) =>
      readLocksAndLeases(context, name === undefined ? undefined : parseTextInput('admin.locks', name)),
    twoPhase: () => readTransactions(context),
    replicas: () => read(readReplica),
    conflicts: async (query) => read(pageConflicts, ...parseQuery('admin.conflicts', CONFLICTS, query)),
    conflict: async (id) => read(readConflict, parseTextInput('admin.conflict', id)),
    audit: async (query) => read(listAudit, parseQuery('admin.audit', {}, query as object)[1]),
    run: async (request, by) => runAction(context, parseRequest('admin.run', request), parseRunOptions(by)),
    plan: async (request, by) =>
      planAction(context, parseRequest('admin.plan', request), parseActor('admin.plan', by)),
    act: async (plan, by) => actOnBatch(context, parsePlan(plan), parseActor('admin.act', by)),
  }
}
