import * as v from 'valibot'
import { checkArguments } from '../../core/validation/arguments.ts'
import { resolveOptions } from '../../core/validation/option-schemas.ts'
import { listFences } from '../../primitives/fence/stored-fences.ts'
import { isStore } from '../../store/arguments.ts'
import type { Store } from '../../store/store.ts'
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
  parsePlan,
  parseQuery,
  parseRequest,
  parseRunOptions,
  parseTextInput,
  SAGAS,
} from './input.ts'
import type { Admin } from './model.ts'
import { type AdminOptions, adminEntries } from './options.ts'
import { ANY_PART, type BoundedReader, createContext } from './paging/reader.ts'
import { listBlockers, readDatabase } from './queries/database.ts'
import { listDeadLetters, showDeadLetter } from './queries/dead-letters.ts'
import { findEvents } from './queries/events.ts'
import { find } from './queries/find.ts'
import { readGaveUp } from './queries/gave-up.ts'
import { readLocksAndLeases } from './queries/locks.ts'
import { listMessages, PART_OF, showMessage } from './queries/messages.ts'
import { readDelivery, readNow } from './queries/now.ts'
import { pageConflicts, readConflict, readReplica } from './queries/replicas.ts'
import { readSagaDetails } from './queries/saga-details.ts'
import { groupSagas, readSagaPage } from './queries/sagas.ts'
import { readTransactions } from './queries/two-phase.ts'
import { readSchedules, readWorkers } from './queries/workers.ts'

/** Returns the queries and actions for operators. The object has no state and does not need to be closed. */
export function adminOf(store: Store, options: AdminOptions = {}): Admin {
  checkArguments('createAdmin', isStore(store))
  const context = createContext(store, resolveOptions('createAdmin', v.object(adminEntries), options))
  const read = <Given extends unknown[], T>(
    part: string,
    work: (reader: BoundedReader, ...given: Given) => Promise<T>,
    ...given: Given
  ) => context.read(part, (reader) => work(reader, ...given))
  return {
    database: () => readDatabase(store),
    now: () => readNow(context),
    find: async (text) => find(context, parseTextInput(text)),
    delivery: () => readDelivery(context),
    async messages(query) {
      const [filter, page] = parseQuery(MESSAGES, query)
      return read(PART_OF[filter.state], listMessages, filter, page)
    },
    async message(id) {
      const address = parseAddress(id)
      return address === undefined ? null : read(PART_OF[address[0]], showMessage, address)
    },
    events: async (query) => read('queue', findEvents, ...parseEventQuery(query)),
    gaveUp: () => readGaveUp(context),
    deadLetters: async (query) => read('dead-letter', listDeadLetters, ...parseQuery(DEAD_LETTERS, query)),
    deadLetter: async (id) => read('dead-letter', showDeadLetter, parseTextInput(id)),
    sagaGroups: () => read('saga', groupSagas),
    sagas: async (query) => read('saga', readSagaPage, ...parseQuery(SAGAS, query)),
    saga: async (id) => readSagaDetails(context, parseTextInput(id)),
    workers: () => read('lease', readWorkers),
    schedules: () => read('saga', readSchedules),
    history: () => read('audit', readHistory),
    blockers: async () => (await read(ANY_PART, listBlockers)) ?? [],
    fences: () => read('fence', (reader) => listFences(reader.store, 100)),
    locks: async (name) => readLocksAndLeases(context, name === undefined ? undefined : parseTextInput(name)),
    twoPhase: () => readTransactions(context),
    replicas: () => read('replica', readReplica),
    conflicts: async (query) => read('replica', pageConflicts, ...parseQuery(CONFLICTS, query)),
    conflict: async (id) => read('replica', readConflict, parseTextInput(id)),
    audit: async (query) => read('audit', listAudit, parseQuery({}, query as object)[1]),
    run: async (request, by) => runAction(context, parseRequest(request), parseRunOptions(by)),
    plan: async (request, by) => planAction(context, parseRequest(request), parseActor(by)),
    act: async (plan, by) => actOnBatch(context, parsePlan(plan), parseActor(by)),
  }
}
