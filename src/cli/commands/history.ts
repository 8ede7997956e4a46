import type { Admin } from '../../admin/model.ts'
import { HoldfastError } from '../../core/errors/errors.ts'
import { printAge } from '../../core/text/print-age.ts'
import { usageError } from '../cli-error.ts'
import { type Command, textValue } from '../command.ts'
import { readLimit } from '../whole-number.ts'
import { listing, timeOf } from '../work/listing.ts'
import { storedId } from '../work/worker-ids.ts'

const LIMIT = { limit: { type: 'string', value: 'N', summary: 'show the latest N; default 30' } } as const
const HISTORY = {
  ...LIMIT,
  name: { type: 'string', value: 'NAME', summary: 'filter by job, saga, schedule or consumer name' },
} as const

/** The past activity of the workers and the operators. */
export const historyCommands: readonly Command[] = [
  listing(
    { name: 'history', summary: 'show throughput, failures and lag for each minute', options: HISTORY },
    async (admin, invocation) => {
      const id = await idOfKind(admin, textValue(invocation, 'name'))
      return (await admin.history({ id }))?.minutes.slice(-readLimit(invocation, 30))
    },
    {
      minute: ({ atMs }) => timeOf(atMs),
      handled: ({ handled }) => handled,
      failed: ({ failed }) => failed,
      lag: ({ lagMs }) => (lagMs === null ? '-' : printAge(lagMs)),
    },
  ),
  listing(
    { name: 'audit', summary: 'list operator actions, newest first', options: LIMIT },
    async (admin, invocation) => (await admin.audit({ limit: readLimit(invocation, 30) }))?.items,
    {
      when: ({ atMs }) => timeOf(atMs),
      action: (entry) => entry.action,
      details: (entry) => `${entry.totals.done} done by ${entry.actor}: ${entry.filter}`,
    },
  ),
]

async function idOfKind(admin: Admin, name: string | undefined): Promise<string | undefined> {
  if (name === undefined) return undefined
  const id = await storedId(admin, name)
  const [kind, ...others] = ((await admin.workers()) ?? []).filter(
    (one) => one.name === name || one.id === id,
  )
  if (kind === undefined) throw new HoldfastError('NAME_UNKNOWN', { kind: 'kind of work', name })
  if (others.length > 0)
    throw usageError(
      `"${name}" has several meanings; pass one of ${[kind, ...others].map(({ id }) => id).join(', ')}`,
    )
  return kind.id
}
