import type { Admin } from '../../admin/model.ts'
import type { Command } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { changeCommand, DRY_RUN } from '../with-admin.ts'
import { listing } from '../work/listing.ts'
import { printedId, storedId } from '../work/worker-ids.ts'

export const workersCommands: readonly Command[] = [
  listing(
    { name: 'workers list', summary: 'list the consumers and each kind of work' },
    (admin) => admin.workers(),
    {
      id(worker, all) {
        if (worker.type !== 'consumer') return worker.name
        return printedId(worker, all) + (worker.formerNames.length === 0 ? '' : ` (now ${worker.name})`)
      },
      type: ({ type }) => type,
      processes: ({ processes }) => processes,
      state: ({ pausedBy, processes }) =>
        pausedBy === null ? (processes > 0 ? 'running' : 'not running') : `paused by ${pausedBy}`,
    },
  ),
  pausing('pause', 'pause a consumer or a kind of work in all processes, letting running work finish'),
  pausing('resume', 'resume a paused consumer or kind of work'),
]

function pausing(verb: 'pause' | 'resume', summary: string): Command {
  return {
    name: `workers ${verb}`,
    summary,
    positionals: ['NAME'],
    options: { ...STORE_OPTIONS, 'dry-run': DRY_RUN },
    examples: [
      {
        line: `holdfast workers ${verb} tickets`,
        does: `${verb} a consumer group, or the work with this name`,
      },
      {
        line: `holdfast workers ${verb} inbox/tickets/orders`,
        does: 'select by an id of "holdfast workers list"',
      },
    ],
    run(invocation) {
      const name = invocation.positionals[0] as string
      const isId = /^(?:inbox|work)\//.test(name)
      return changeCommand(
        invocation,
        async (admin) => ({
          action: `workers.${verb}`,
          filter: isId ? { ids: [await storedId(admin, name)] } : { name },
        }),
        `${verb}d`,
        'kind',
        namesOfKinds,
      )
    },
  }
}

async function namesOfKinds(admin: Admin, ids: readonly string[]): Promise<string[]> {
  return ((await admin.workers()) ?? [])
    .filter(({ id }) => ids.includes(id))
    .map(({ type, name, topic }) => `the ${type} "${name}"${topic === null ? '' : ` of topic "${topic}"`}`)
}
