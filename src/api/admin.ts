/** The functions for operators. They read and change Holdfast's tables, and need no worker. */

import type { IncomingMessage } from 'node:http'
import { adminOf } from '../admin/admin.ts'
import type { Admin } from '../admin/model.ts'
import { type AdminOptions, AdminSchema } from '../admin/options.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { checkArguments, isList } from '../core/validation/arguments.ts'
import { resolveOptions } from '../core/validation/option-schemas.ts'
import { type StudioOptions, StudioSchema } from '../studio/options.ts'
import { type StudioHandler, studioHandler } from '../studio/studio.ts'
import type { ResolvedDefinition } from '../work/definition/definition.ts'
import { checkUpgrade as checkSagas, type UpgradeReport } from '../work/operator/check-upgrade.ts'
import {
  type AnyHoldfast,
  type AnyShards,
  internalsOf,
  storesOf,
  WORK,
  type WorkDefinition,
} from './internals.ts'

/**
 * Returns the queries and actions for operators, which the studio and the command line also use. Lists come
 * in pages, and every change is recorded in the audit log. The object needs no worker, and you do not have to
 * close it.
 *
 * @throws CONFIG_INVALID if an option is invalid
 * @example
 * ```ts
 * const admin = createAdmin(hf)
 * for (const { kind, cause } of (await admin.failures())?.groups ?? [])
 *   await admin.run({ action: `${kind}.retry`, filter: { cause } }, { actor: 'ada' })
 * ```
 */
export function createAdmin(hf: AnyHoldfast, options: AdminOptions = {}): Admin {
  const admin = adminOf(
    internalsOf('createAdmin', hf).store,
    resolveOptions('createAdmin', AdminSchema, options),
  )
  return {
    ...admin,
    async run(request, by) {
      const report = await admin.run(request, by)
      // An operator reads the report, but a program that deletes an account would take it for a success.
      if (request.action === 'data.erase' && !by.dryRun && report.skipped.length > 0)
        throw new HoldfastError('ERASURE_INCOMPLETE', { kept: report.skipped })
      return report
    },
  }
}

/**
 * Returns a request handler that serves the studio in node:http, Express, Fastify or Hono. Route the GET and
 * POST requests of one path to it. The handler runs nothing in the background.
 * Pass the result of `createShards` to show all its stores.
 *
 * @throws CONFIG_INVALID if an option is invalid or `authorize` is missing
 * @example
 * ```ts
 * app.all('/studio', createStudio(hf, { authorize: (request) => operatorOf(request) }))
 * ```
 */
export function createStudio<Request = IncomingMessage>(
  hf: AnyHoldfast | AnyShards,
  options: StudioOptions<Request>,
): StudioHandler<Request> {
  return studioHandler(storesOf('createStudio', hf), resolveOptions('createStudio', StudioSchema, options))
}

/**
 * Checks new code against stored sagas. Uses the given definitions to replay every saga that can run again:
 * unfinished sagas, failed sagas that an operator can retry, and their completed children. Reports calls that
 * do not match the journal. Runs no steps and writes nothing, so you can call it against production before a
 * deploy.
 *
 * @throws CONFIG_INVALID if an entry of `definitions` is not a result of `hf.saga`, `hf.job` or `hf.cron`
 * @example
 * ```ts
 * const { problems } = await checkUpgrade(hf, [checkout])
 * ```
 */
export async function checkUpgrade(
  hf: AnyHoldfast,
  definitions: readonly WorkDefinition[],
): Promise<UpgradeReport> {
  return checkSagas(internalsOf('checkUpgrade', hf).store, definitionsIn('checkUpgrade', definitions))
}

/** Converts public definitions to their internal form, `ResolvedDefinition`. @throws CONFIG_INVALID */
export function definitionsIn(subject: string, definitions: readonly WorkDefinition[]): ResolvedDefinition[] {
  checkArguments(subject, isList('the list', definitions))
  const resolved = definitions.flatMap((definition) => definition?.[WORK]?.definition ?? [])
  checkArguments(
    subject,
    resolved.length === definitions.length ||
      'the list must contain only results of hf.job, hf.saga or hf.cron',
  )
  return resolved
}
