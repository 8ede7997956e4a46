/** An operator who looks at the lists of `createAdmin`, and takes any action that they offer. */
import type { ActionName, ActionRequest, SagaAction, SagaDetailsView } from 'holdfast/admin'
import { signalsOf } from '../../packages/holdfast/test/workflows/saga/program.ts'
import type { Dice } from './dice.ts'
import type { OrderRecord } from './ledger.ts'
import { observeSagas } from './observe.ts'
import { OPERATOR, type Production } from './production.ts'

type Act = (production: Production, dice: Dice) => Promise<unknown>

/** The test fails if `createAdmin` has an action that is missing here. */
export const ACTIONS: Record<ActionName, Act> = {
  async 'sagas.retry'(production) {
    // The studio's "Retry all".
    for (const { kind, name, cause } of (await production.admin.gaveUp())?.groups ?? [])
      if (kind === 'sagas') await actOnSagas(production, { action: 'sagas.retry', filter: { name, cause } })
  },
  'sagas.skip': onSaga('sagas.skip'),
  'sagas.compensate': onSaga('sagas.compensate'),
  'sagas.cancel': onSaga('sagas.cancel'),
  'sagas.purge': onSaga('sagas.purge'),
  'sagas.signal': onSaga(
    'sagas.signal',
    ({ awaitedSignals: [name] }) => (name === undefined ? undefined : { name }),
    (record, { name }) => {
      record.unsentSignals = record.unsentSignals.filter((unsent) => unsent !== name)
    },
  ),
  'sagas.fork': onSaga(
    'sagas.fork',
    ({ id, timeline }, dice) => {
      const from = dice.pick(timeline.filter(({ step }) => /^\w+$/.test(step)))?.step
      return from === undefined ? undefined : { from, newId: `${id}-fork` }
    },
    (record, { newId }) => {
      record.sagaId = newId
      record.unsentSignals = signalsOf(record.order.program)
    },
  ),
  'messages.retry': onEvent('messages.retry'),
  'messages.give-up': onEvent('messages.give-up'),
  'dead-letters.retry': onEvent('dead-letters.retry'),
  'dead-letters.purge': onEvent('dead-letters.purge'),
  'workers.pause': onId('workers.pause', async ({ admin }) => (await admin.workers())?.map(({ id }) => id)),
  'workers.resume': (production) => act(production, { action: 'workers.resume', filter: { all: true } }),
  'sessions.end': onId('sessions.end', async ({ admin }) => (await admin.blockers()).map(({ id }) => id)),
  'fences.reset': onId('fences.reset', async ({ admin }) => (await admin.fences())?.map((f) => f.resource)),
  'locks.release': (production) => act(production, { action: 'locks.release', filter: { all: true } }),
  async 'data.erase'(production, dice) {
    const { ledger } = production
    const [key, sagaId] = [`customer-${dice.below(8)}`, dice.pick([...ledger.orders.keys(), 'none'])]
    await act(production, {
      action: 'data.erase',
      filter: { messageKey: key, sagaKey: key, onceScope: key, sagaId },
    })
    for (const { order, actions } of ledger.orders.values())
      if (order.customer === key || order.id === sagaId)
        actions.push({ action: 'data.erase', atMs: ledger.now() })
  },
  // Deploys use these four as the guide says. Here they meet work that is still deployed.
  'consumers.rename': (production, dice) =>
    act(production, {
      action: 'consumers.rename',
      filter: { name: 'archive' },
      to: `archive-${dice.below(3)}`,
    }),
  'consumers.release': (production) =>
    act(production, { action: 'consumers.release', filter: { name: 'archive' } }),
  'schedules.retire': (production) =>
    act(production, { action: 'schedules.retire', filter: { name: 'sweep' } }),
  async 'consumers.remove'(production) {
    const removed = await act(production, { action: 'consumers.remove', filter: { name: 'crm' } })
    if (removed.length > 0) production.ledger.crmSinceMs = Number.POSITIVE_INFINITY
  },
  async 'schedules.run'(production, dice) {
    const { ledger } = production
    const [schedule, fromMs] = [dice.pick(['mailing', 'sweep']), ledger.now()]
    await act(production, { action: 'schedules.run', filter: { name: schedule } })
    ledger.manualRuns.push({ schedule, fromMs, toMs: ledger.now() })
  },
  // The application has no two-phase commit, so these two must leave everything as it is.
  'two-phase.recover': (production) =>
    act(production, { action: 'two-phase.recover', filter: { all: true } }),
  'two-phase.forget': onId('two-phase.forget', async () => ['unknown']),
}

export async function operate(production: Production, dice: Dice): Promise<void> {
  const all = Object.keys(ACTIONS) as ActionName[]
  const everyday = dice.pick(['sagas.retry', 'sagas.retry', 'dead-letters.retry', 'workers.resume'])
  await observeSagas(production)
  for (const action of [everyday, dice.pick(all), dice.pick(all), dice.pick(all)])
    await ACTIONS[action](production, dice)
}

/** Returns the ids of the items that the action has changed. */
export async function act({ admin, ledger }: Production, request: ActionRequest): Promise<readonly string[]> {
  const { ids } = await admin
    .run(request, OPERATOR)
    // The operator also picks names that no deployed version has had yet.
    .catch((error) => (error.code === 'NAME_UNKNOWN' ? { ids: [] } : Promise.reject(error)))
  if (ids.length > 0) ledger.events.push({ atMs: ledger.now(), text: `${request.action} ${ids.slice(0, 3)}` })
  return ids
}

export async function actOnSagas(production: Production, request: ActionRequest): Promise<OrderRecord[]> {
  const atMs = production.ledger.now()
  const records = (await act(production, request)).flatMap((id) => production.ledger.orderOf(id) ?? [])
  for (const record of records) {
    record.actions.push({ action: request.action, atMs })
    if (request.action === 'sagas.retry' || request.action === 'sagas.fork')
      record.seen = { state: 'running', why: '', activeAtMs: atMs }
  }
  return records
}

function onSaga<Fields extends object>(
  action: SagaAction,
  fieldsOf: (saga: SagaDetailsView, dice: Dice) => Fields | undefined = () => ({}) as Fields,
  after?: (record: OrderRecord, fields: Fields) => void,
): Act {
  return async (production, dice) => {
    const records = [...production.ledger.orders.values()].filter((r) => r.acceptedAtMs && !r.isSagaDeleted)
    // Looks at one saga of each state, because the interesting states are rare.
    const candidates = [...new Set(records.map(({ seen }) => seen.state))].map((state) =>
      production.admin.saga(dice.pick(records.filter(({ seen }) => seen.state === state)).sagaId),
    )
    const saga = dice.pick((await Promise.all(candidates)).filter((one) => one?.actions.includes(action)))
    const fields = saga && fieldsOf(saga, dice)
    if (!fields) return
    const request = { action, filter: { ids: [saga.id] }, ...fields } as ActionRequest
    for (const record of await actOnSagas(production, request)) after?.(record, fields)
  }
}

function onEvent(action: Extract<ActionName, `${'messages' | 'dead-letters'}.${string}`>): Act {
  return async (production, dice) => {
    const { admin, ledger } = production
    const page = await (action.startsWith('messages')
      ? admin.messages({ filter: { topic: 'orders', state: 'parked' } })
      : admin.deadLetters({ filter: { topic: 'orders' } }))
    const item = dice.pick([...(page?.items ?? [])])
    const atMs = ledger.now()
    if (item !== undefined && (await act(production, { action, filter: { ids: [item.id] } })).length > 0)
      ledger.orderOf(item.messageId)?.actions.push({ action, atMs, step: item.source })
  }
}

function onId(action: ActionName, list: (production: Production) => Promise<string[] | undefined>): Act {
  return async (production, dice) => {
    const id = dice.pick((await list(production)) ?? [])
    if (id !== undefined) await act(production, { action, filter: { ids: [id] } } as ActionRequest)
  }
}
