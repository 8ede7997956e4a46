/** The functions for operators. They read and change Holdfast's tables, and need no worker. */

import type { IncomingMessage } from 'node:http'
import type { StudioOptions } from '../admin/studio/options.ts'
import { type StudioHandler, studio } from '../admin/studio/studio.ts'
import { checkArguments, isList, isObject } from '../core/validation/arguments.ts'
import { type DeadLetters, deadLetters } from '../messaging/dead-letters/dead-letters.ts'
import { checkUpgrade as checkSagas, type UpgradeReport } from '../workflows/saga/admin/check-upgrade.ts'
import { type SagaOperations, sagaOperations } from '../workflows/saga/admin/operations.ts'
import type { AnySaga } from '../workflows/saga/definition.ts'
import { type AnyHoldfast, internalsOf, WORK, type WorkDefinition } from './internals.ts'

export interface CreateStudioOptions<Request = IncomingMessage>
  extends Omit<StudioOptions<Request>, 'participants'> {
  /** The participants of two-phase commits, as passed to `createTwoPhase`. Recovery needs them. */
  readonly participants?: Readonly<Record<string, AnyHoldfast>> | undefined
}

/**
 * Returns a request handler that serves the studio in node:http, Express, Fastify or Hono. Route the GET and
 * POST requests of one path to it. The handler runs nothing in the background.
 *
 * @throws CONFIG_INVALID if an option is invalid or `authorize` is missing
 * @example
 * ```ts
 * app.all('/studio', createStudio(hf, { authorize: (request) => operatorOf(request) }))
 * ```
 */
export function createStudio<Request = IncomingMessage>(
  hf: AnyHoldfast,
  options: CreateStudioOptions<Request>,
): StudioHandler<Request> {
  const storeOf = (one: AnyHoldfast) => internalsOf('createStudio', one).store
  const store = storeOf(hf)
  checkArguments('createStudio', isObject('options', options))
  const { participants = {}, ...rest } = options
  checkArguments('createStudio', isObject('participants', participants))
  const stores = Object.entries(participants).map(([name, one]) => [name, storeOf(one)])
  return studio(store, { ...rest, ...(stores.length > 0 && { participants: Object.fromEntries(stores) }) })
}

/**
 * Returns the methods that list sagas and resolve stuck ones. A method that throws SAGA_NOT_FOUND or
 * SAGA_STATE has changed nothing.
 *
 * @example
 * ```ts
 * const sagas = createSagaAdmin(hf)
 * for (const { id } of await sagas.list({ state: 'stuck' })) await sagas.retry(id)
 * ```
 */
export function createSagaAdmin(hf: AnyHoldfast): SagaOperations {
  return sagaOperations(internalsOf('createSagaAdmin', hf).store)
}

/**
 * Returns the methods that list, retry and purge the messages that failed permanently.
 *
 * @example
 * ```ts
 * await createDeadLetterAdmin(hf).retry({ topic: 'orders' })
 * ```
 */
export function createDeadLetterAdmin(hf: AnyHoldfast): DeadLetters {
  return deadLetters(internalsOf('createDeadLetterAdmin', hf).store)
}

/**
 * Replays every unfinished saga with the given code, and reports calls that do not match the journal. Runs no
 * steps and writes nothing, so you can call it against production before a deploy.
 *
 * @throws CONFIG_INVALID if an entry of `sagas` is not a result of `hf.saga` or `hf.cron`
 * @example
 * ```ts
 * const { problems } = await checkUpgrade(hf, [checkout])
 * ```
 */
export async function checkUpgrade(
  hf: AnyHoldfast,
  sagas: readonly WorkDefinition[],
): Promise<UpgradeReport> {
  return checkSagas(internalsOf('checkUpgrade', hf).store, sagasIn('checkUpgrade', sagas))
}

/** Returns the engine's form of each saga. @throws CONFIG_INVALID */
export function sagasIn(subject: string, definitions: readonly WorkDefinition[]): AnySaga[] {
  checkArguments(subject, isList('sagas', definitions))
  const sagas = definitions.flatMap((definition) => definition?.[WORK]?.saga ?? [])
  checkArguments(subject, sagas.length === definitions.length || 'sagas must contain only results of hf.saga')
  return sagas
}
