import { isCopyComplete, readSeal, seal, unseal } from '../../store/migrations/seal.ts'
import { requireSchema } from '../../store/transaction/schema-check.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag } from '../command.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'

export const storeCommands: readonly Command[] = [
  {
    name: 'store seal',
    summary: "refuse all writes to Holdfast's tables, before you copy them",
    description: 'Waits for the transactions that have written them. Workers then wait, as in an outage.',
    options: STORE_OPTIONS,
    examples: [{ line: 'holdfast store seal --store postgres://deploy@old/shop', does: 'seal the original' }],
    run: (invocation) =>
      withStore(invocation, async ({ store, kind }) => {
        if (kind !== 'postgres') throw usageError('only a store in PostgreSQL can be sealed')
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
    description: 'Unseal only one copy. Two copies would both do the unfinished work.',
    options: {
      ...STORE_OPTIONS,
      force: { type: 'boolean', summary: 'also unseal the original, or a physical copy of its server' },
    },
    examples: [{ line: 'holdfast store unseal --store postgres://deploy@new/shop', does: 'open the copy' }],
    run: (invocation) =>
      withStore(
        invocation,
        async ({ store }) => {
          const sealed = await readSeal(store)
          if (sealed === undefined) throw usageError('this database has no sealed store')
          if (sealed === 'original' && !hasFlag(invocation, 'force'))
            throw usageError(
              'this is the original. If no copy has been unsealed, pass --force to give up the move',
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
]
