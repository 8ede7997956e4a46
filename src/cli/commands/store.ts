import { plural } from '../../core/text/plural.ts'
import { removeStore } from '../../shards/remove-store.ts'
import type { StoreSet } from '../../shards/store-set.ts'
import { isCopyComplete, readSeal, seal, unseal } from '../../store/migrations/seal.ts'
import { type ImportTarget, readFileSeal, unsealFile } from '../../store/migrations/seal-file.ts'
import type { Store } from '../../store/store.ts'
import { requireSchema } from '../../store/transaction/schema-check.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report } from '../command.ts'
import { CONFIG_OPTION, findConfig, withConfig } from '../config.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { DRY_RUN } from '../with-admin.ts'
import { importCommand } from './store-import.ts'
import { moveCommand } from './store-move.ts'

export const storeCommands: readonly Command[] = [
  importCommand,
  moveCommand,
  {
    name: 'store seal',
    summary: "reject all writes to Holdfast's tables, so that you can copy them",
    description:
      'Waits for transactions that have already written to the tables. Workers then wait, as they do during an outage.',
    options: STORE_OPTIONS,
    examples: [{ line: 'holdfast store seal --store postgres://deploy@old/shop', does: 'seal the original' }],
    run: (invocation) =>
      withStore(invocation, async ({ store, kind }) => {
        if (kind !== 'postgres')
          throw usageError(
            'only a store in PostgreSQL can be sealed; to move a file, see "holdfast store import"',
          )
        await requireSchema(store)
        if ((await readSeal(store)) === undefined) await seal(store)
        return {
          exitCode: EXIT.ok,
          text: ['sealed: copy the store, and unseal the copy'],
          data: { isSealed: true },
        }
      }),
  },
  {
    name: 'store unseal',
    summary: 'let the copy of a sealed store accept work',
    description: 'Unseal only one copy, because two copies would both run the unfinished work.',
    options: {
      ...STORE_OPTIONS,
      force: {
        type: 'boolean',
        summary: 'also unseal the original, a physical copy of its server, or an imported SQLite file',
      },
    },
    examples: [{ line: 'holdfast store unseal --store postgres://deploy@new/shop', does: 'open the copy' }],
    run: (invocation) =>
      withStore(
        invocation,
        async ({ store }) => {
          const target = await readFileSeal(store)
          if (target !== undefined) return reopenFile(invocation, store, target)
          const sealed = await readSeal(store)
          if (sealed === undefined) throw usageError('this database has no sealed store')
          if (sealed === 'original' && !hasFlag(invocation, 'force'))
            throw usageError(
              'this is the original. If no copy has been unsealed, pass --force to cancel the move',
            )
          if (sealed === 'copy' && !(await isCopyComplete(store)))
            throw usageError(
              'the copy is incomplete: wait for the restore, or delete the copy and restore it again',
            )
          await unseal(store)
          return { exitCode: EXIT.ok, text: ['unsealed'], data: { isSealed: false } }
        },
        { anyVersion: true },
      ),
  },
  {
    name: 'store remove',
    summary: 'remove a shard (a createShards store), and release its keys',
    description: [
      'Fails if the store has unfinished work. After the removal, the database keeps its rows but rejects any new work.',
      'If the database was dropped and created again, the new one is not changed, and takes over the name.',
      'On Citus, it replaces a store whose worker is lost with an empty one.',
    ].join('\n'),
    positionals: ['NAME'],
    options: {
      config: CONFIG_OPTION,
      force: {
        type: 'boolean',
        summary: 'remove the store even if it cannot be checked for unfinished work',
      },
      'dry-run': DRY_RUN,
    },
    examples: [{ line: 'holdfast store remove acme', does: 'remove the store of a tenant that has left' }],
    run: (invocation) =>
      withShards(invocation, async (set) => {
        const [name = ''] = invocation.positionals
        const force = hasFlag(invocation, 'force')
        const dryRun = hasFlag(invocation, 'dry-run')
        const { keys, unreachable } = await removeStore(set, name, { force, dryRun })
        return {
          exitCode: unreachable.length > 0 ? EXIT.problem : EXIT.ok,
          text: [
            `${dryRun ? 'would remove' : 'removed'} the store "${name}", with ${plural(keys, 'key')}`,
            ...unreachable.map(
              (other) => `the store "${other}" is unreachable, and may reject these keys: repeat this later`,
            ),
          ],
          data: { store: name, keys, unreachable, dryRun },
        }
      }),
  },
]

async function reopenFile(invocation: Invocation, store: Store, { label }: ImportTarget): Promise<Report> {
  const warning = `the target (${label}) must be unused, and must be discarded, because both would run the same work`
  if (!hasFlag(invocation, 'force'))
    throw usageError(
      `this file is sealed for a move to PostgreSQL. To cancel the move, pass --force; ${warning}`,
    )
  await store.transaction(unsealFile, { mayLackTables: true })
  return { exitCode: EXIT.ok, text: ['unsealed', warning], data: { isSealed: false, warnings: [warning] } }
}

function withShards(invocation: Invocation, use: (set: StoreSet) => Promise<Report>): Promise<Report> {
  const refusal = usageError(
    'this command needs a holdfast.config.ts that exports the worker of createShards',
  )
  const file = findConfig(invocation)
  if (file === undefined) throw refusal
  return withConfig(file, ({ shards }) => (shards ? use(shards) : Promise.reject(refusal)))
}
