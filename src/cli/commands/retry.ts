import { NOUNS } from '../../admin/model/kinds.ts'
import type { ActionReport, ActionRequest, Admin } from '../../admin/model.ts'
import { HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { ACCEPT_RISK, DRY_RUN, describeChange, describeDetails, runAs, withAdmin } from '../with-admin.ts'

const BY_ID = 'those options belong to "holdfast jobs retry ID" and "holdfast sagas retry ID"'

export const retryCommand: Command = {
  name: 'retry',
  summary: 'retry dead letters, and stuck or failed work',
  description:
    '"holdfast status" lists the failures, grouped by cause. Work that was refused for a business reason is not retried.',
  options: {
    ...STORE_OPTIONS,
    cause: { type: 'string', value: 'ID', summary: 'filter by a cause id from "holdfast status"' },
    name: { type: 'string', value: 'NAME', summary: 'filter by topic, or by job, saga or schedule name' },
    all: {
      type: 'boolean',
      summary: 'select all dead letters and stuck or failed work; required if you pass no filter',
    },
    'accept-risk': ACCEPT_RISK,
    'dry-run': DRY_RUN,
  },
  examples: [
    { line: 'holdfast retry --cause 3fa2c19b70', does: 'retry one group, after you have fixed its cause' },
    { line: 'holdfast retry --name send-mail --dry-run', does: 'count the failed jobs of one kind' },
  ],
  run(invocation) {
    const cause = textValue(invocation, 'cause')
    const name = textValue(invocation, 'name')
    const all = hasFlag(invocation, 'all')
    if (all === ((cause ?? name) !== undefined)) throw usageError('pass either --cause or --name, or --all')
    const filterBy = (field: string) =>
      all ? { all } : { ...(cause !== undefined && { cause }), ...(name !== undefined && { [field]: name }) }
    return withAdmin(invocation, async (admin) => {
      // The name usually matches either a topic or a kind of work, so it is only an error if it matches
      // neither.
      const unknown: ActionReport = { ids: [], skipped: [] }
      const run = (request: ActionRequest) =>
        runAs(invocation, admin, request).catch((error) =>
          isHoldfastError(error, 'NAME_UNKNOWN') ? unknown : Promise.reject(error),
        )
      const letters = await run({ action: 'dead-letters.retry', filter: filterBy('topic') })
      const work = await run({ action: 'work.retry', filter: filterBy('name') })
      if (letters === unknown && work === unknown)
        throw new HoldfastError('NAME_UNKNOWN', { kind: 'topic or kind of work', name: String(name) })
      const counts = { 'dead letter': letters.ids.length, [await nounOf(admin, work.ids)]: work.ids.length }
      const lines = Object.entries(counts).flatMap(([noun, count]) =>
        count === 0 ? [] : describeChange(invocation, 'requested a retry of', count, noun),
      )
      const skipped = [...letters.skipped, ...work.skipped]
      return {
        exitCode: skipped.length > 0 ? EXIT.problem : EXIT.ok,
        text: [
          ...(lines.length === 0
            ? [
                `nothing was changed${skipped.length > 0 ? '' : ': nothing that matches is waiting for a retry'}`,
              ]
            : lines),
          ...[letters, work].flatMap(describeDetails),
          ...(skipped.some(({ repeats, needs }) => repeats ?? needs) ? [BY_ID] : []),
        ],
        data: {
          deadLetters: letters.ids.length,
          work: work.ids.length,
          skipped,
          warnings: work.warnings,
          dryRun: hasFlag(invocation, 'dry-run'),
        },
      }
    })
  },
}

/** Returns the noun for the retried items, such as "job", based on the types of the first 200. */
async function nounOf(admin: Admin, ids: readonly string[]): Promise<string> {
  const page = ids.length === 0 ? null : await admin.work({ filter: { ids: ids.slice(0, 200) }, limit: 200 })
  const [only, ...others] = new Set(page?.items.map(({ type }) => NOUNS[type]))
  return only === undefined || others.length > 0 ? 'item' : only
}
