import { findFence, listFences } from '../../primitives/fence/stored-fences.ts'
import { CliError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag } from '../command.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { alignColumns } from '../text-table.ts'
import { readLimit } from '../whole-number.ts'
import { runAs, withAdmin } from '../with-admin.ts'

const listCommand: Command = {
  name: 'fences list',
  summary: 'list the fencing token of each resource, highest first',
  options: {
    ...STORE_OPTIONS,
    limit: { type: 'string', value: 'N', summary: 'show at most N fences; default 100' },
  },
  examples: [{ line: 'holdfast fences list --store sqlite:shop.db', does: 'find a token that is too high' }],
  run(invocation) {
    const limit = readLimit(invocation, 100)
    return withStore(invocation, async ({ store }) => {
      const found = await listFences(store, limit + 1)
      const fences = found.slice(0, limit)
      const more = found.length > limit
      const rows = fences.map(({ resource, token, holder }) => [resource, token, holder])
      const text =
        rows.length === 0 ? ['no fences'] : alignColumns([['resource', 'token', 'holder'], ...rows], [1])
      if (more) text.push('more fences exist: raise --limit')
      return { exitCode: EXIT.ok, text, data: { fences, more } }
    })
  },
}

const resetCommand: Command = {
  name: 'fences reset',
  summary: 'delete a stored fencing token that is too high and blocks all holders',
  description: [
    'After a reset, the resource accepts any token, even from a former holder. First stop the former',
    'holders and the process that sent the wrong token.',
  ].join('\n'),
  positionals: ['RESOURCE'],
  options: {
    ...STORE_OPTIONS,
    'dry-run': { type: 'boolean', summary: 'show the fence without resetting it' },
  },
  examples: [
    { line: 'holdfast fences reset invoice:42 --dry-run', does: 'show the stored token and its holder' },
    { line: 'holdfast fences reset invoice:42', does: 'let the current holder write again' },
  ],
  run: (invocation) =>
    withAdmin(invocation, async (admin, store) => {
      const resource = invocation.positionals[0] as string
      const dryRun = hasFlag(invocation, 'dry-run')
      const fence = await findFence(store, resource)
      if (fence === undefined)
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          `fence "${resource}" does not exist: see "holdfast fences list"`,
        )
      const { ids } = await runAs(invocation, admin, { action: 'fences.reset', filter: { ids: [resource] } })
      if (ids.length === 0)
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          `fence "${resource}" has just changed, and was not reset`,
        )
      const text = [
        `${dryRun ? 'would reset' : 'reset'} fence "${resource}": token ${fence.token} of ${fence.holder}`,
        'after a reset, former holders can write until the current holder has presented its token',
      ]
      return { exitCode: EXIT.ok, text, data: { fence, dryRun } }
    }),
}

export const fenceCommands: readonly Command[] = [listCommand, resetCommand]
