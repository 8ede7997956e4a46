/** An operator who looks at the lists of `createAdmin`, and takes any action that they offer. */
import type { ActionName, ActionRequest, WorkAction, WorkDetailsView } from 'holdfast/admin'
import type { Dice } from './dice.ts'
import type { OrderRecord } from './ledger.ts'
import { observeSagas } from './observe.ts'
import { OPERATOR, type Production } from './production.ts'

type Act = (production: Production, dice: Dice) => Promise<unknown>

/** The test fails if `createAdmin` has an action that is missing here. */
export const ACTIONS: Record<ActionName, Act> = {
  async 'work.retry'(production, dice) {
    // The studio's "Retry all".
    for (const { kind, name, cause } of (await production.admin.failures())?.groups ?? [])
      if (kind === 'work') await actOnSagas(production, { action: 'work.retry', filter: { name, cause } })
    await retryOne(production, dice)
  },
  'work.run': onSaga('work.run'),
  'work.skip': onSaga('work.skip'),
  'work.compensate': onSaga('work.compensate', () => ({ acceptRisk: true })),
  'work.cancel': onSaga('work.cancel'),
  'work.purge': onSaga('work.purge'),
  'sagas.signal': onSaga(
    'sagas.signal',
    ({ awaitedSignals: [name] }) => (name === undefined ? undefined : { name }),
    (record, { name }) => {
      record.unsentSignals = record.unsentSignals.filter((unsent) => unsent !== name)
    },
  ),
  'work.abandon': onSaga('work.abandon', () => ({ acceptRisk: true })),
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
    const [key, workId] = [`customer-${dice.below(8)}`, dice.pick([...ledger.orders.keys(), 'none'])]
    await act(production, {
      action: 'data.erase',
      filter: { messageKey: key, workKey: key, onceScope: key, workId },
    }).catch((error) => (error.code === 'ERASURE_INCOMPLETE' ? [] : Promise.reject(error)))
    for (const { order, actions } of ledger.orders.values())
      if (order.customer === key || order.id === workId)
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
  // This application has no broker, so there is nothing to take over.
  'consumers.take-over': (production) =>
    act(production, { action: 'consumers.take-over', filter: { name: 'archive' } }),
  'schedules.retire': (production) =>
    act(production, { action: 'schedules.retire', filter: { name: 'sweep' } }),
  async 'schedules.pause'(production) {
    await act(production, { action: 'schedules.pause', filter: { name: 'sweep' } })
    await act(production, { action: 'schedules.resume', filter: { name: 'sweep' } })
  },
  'schedules.resume': (production) =>
    act(production, { action: 'schedules.resume', filter: { name: 'sweep' } }),
  async 'consumers.remove'(production) {
    const removed = await act(production, {
      action: 'consumers.remove',
      filter: { name: 'crm' },
      acceptRisk: true,
    })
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
  const everyday = dice.pick(['work.retry', 'work.retry', 'dead-letters.retry', 'workers.resume'])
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
  production.ledger.sagaActions.begun += 1
  const ids = await act(production, request).catch((error: unknown) => {
    production.ledger.sagaActions.recorded += 1
    throw error
  })
  production.ledger.sagaActions.recorded += 1
  const records = ids.flatMap((id) => production.ledger.orderOf(id) ?? [])
  for (const record of records) {
    const { action, from: step } = request as { action: string; from?: string }
    record.actions.push({ action, atMs, ...(step && { step }) })
    if (action === 'work.retry' && record.seen.state === 'failed')
      production.ledger.situations.add('a failed saga is retried')
    if (action === 'work.retry' || action === 'work.skip')
      record.seen = { state: 'running', why: '', activeAtMs: atMs }
  }
  return records
}

/** Retries one saga, perhaps from a step, and accepts the repeats that the refusal names. */
export async function retryOne(production: Production, dice: Dice, given?: OrderRecord): Promise<void> {
  const { admin, ledger } = production
  const saga = await (given ? admin.workItem(given.order.id) : pickSaga(production, dice, 'work.retry'))
  const record = saga && ledger.orderOf(saga.id)
  if (!saga || !record) return
  const step = dice.pick(
    saga.timeline.filter(({ kind }) => kind !== 'compensate' && kind !== 'confirm'),
  )?.step
  const from = saga.cause !== null && dice.chance(0.6) ? undefined : step
  const request = { action: 'work.retry', filter: { ids: [saga.id] }, from } as const
  const { repeats = [] } = (await admin.run(request, { ...OPERATOR, dryRun: true })).skipped[0] ?? {}
  if (repeats.length > 0) ledger.situations.add('a retry is refused, because it may repeat an effect')
  // `pay#2` is the payment of the second seller.
  const sellers = ledger.sellersOf(saga.id)
  const effects = repeats.map((call) => {
    const [name, number = 1] = call.slice(call.lastIndexOf('/') + 1).split('#')
    return name === 'pay' ? `pay ${sellers[Number(number) - 1]}` : (name as string)
  })
  if ((await actOnSagas(production, { ...request, acceptRepeats: repeats })).length === 0) return
  record.acceptedRepeats.push(...effects)
  if (repeats.length > 0) ledger.situations.add('a repeat is accepted')
  if (from !== undefined) ledger.situations.add('a saga goes back to a step')
}

/** Looks at one saga of each state, because the interesting states are rare. */
async function pickSaga({ admin, ledger }: Production, dice: Dice, action: WorkAction) {
  const records = [...ledger.orders.values()].filter((r) => r.acceptedAtMs && !r.isSagaDeleted)
  const candidates = [...new Set(records.map(({ seen }) => seen.state))].map((state) =>
    admin.workItem(dice.pick(records.filter(({ seen }) => seen.state === state)).order.id),
  )
  return dice.pick((await Promise.all(candidates)).filter((one) => one?.actions.includes(action)))
}

function onSaga<Fields extends object>(
  action: WorkAction,
  fieldsOf: (saga: WorkDetailsView, dice: Dice) => Fields | undefined = () => ({}) as Fields,
  after?: (record: OrderRecord, fields: Fields) => void,
): Act {
  return async (production, dice) => {
    const saga = await pickSaga(production, dice, action)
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
    if (item === undefined) return
    const accepted = action === 'dead-letters.retry' && { acceptRisk: true }
    if ((await act(production, { action, filter: { ids: [item.id] }, ...accepted })).length === 0) return
    ledger.orderOf(item.messageId)?.actions.push({ action, atMs, step: item.source })
    if (action === 'dead-letters.retry') ledger.situations.add('a dead letter is retried')
  }
}

function onId(action: ActionName, list: (production: Production) => Promise<string[] | undefined>): Act {
  return async (production, dice) => {
    const id = dice.pick((await list(production)) ?? [])
    if (id !== undefined) await act(production, { action, filter: { ids: [id] } } as ActionRequest)
  }
}
