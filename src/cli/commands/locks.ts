import stringWidth from 'string-width'
import { adminOf } from '../../admin/admin.ts'
import { toLockView } from '../../admin/queries/locks.ts'
import type { LockEntryInfo, LockInfo } from '../../concurrency/lock/engine.ts'
import { printAge } from '../../core/text/print-age.ts'
import { CliError, usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag } from '../command.ts'
import { LOCKS_OPTIONS } from '../locks/locks-address.ts'
import { withLocks } from '../locks/open-locks.ts'
import { alignColumns } from '../text-table.ts'
import { readLimit } from '../whole-number.ts'
import { runAs } from '../with-admin.ts'

const listCommand: Command = {
  name: 'locks list',
  summary: 'list held locks with their holder, token, age and number of waiters',
  description: [
    'Lists the locks in the store. With --locks, lists the locks in Redis, etcd or ZooKeeper. Your project',
    'must then have the driver installed: ioredis, etcd3 or node-zookeeper-client.',
    'The "left" column is the time until the lease expires. ZooKeeper does not report it.',
  ].join('\n'),
  options: {
    ...LOCKS_OPTIONS,
    limit: { type: 'string', value: 'N', summary: 'show at most N locks; default 100' },
  },
  examples: [
    { line: 'holdfast locks list --store sqlite:shop.db', does: 'list the locks in the store' },
    { line: 'holdfast locks list --locks redis://127.0.0.1:6379', does: 'list the locks in Redis' },
    {
      line: 'holdfast locks list --locks etcd://a:2379,b:2379,c:2379 --json',
      does: 'list the locks in an etcd cluster',
    },
  ],
  run(invocation) {
    const limit = readLimit(invocation, 100)
    return withLocks(invocation, async (opened) => {
      const locks = await opened.list({ limit })
      const text = printList(locks, invocation.io.columns)
      return { exitCode: EXIT.ok, text, data: { locks: locks.map(toLockView) } }
    })
  },
}

const showCommand: Command = {
  name: 'locks show',
  summary: 'show one lock: its holders and its queue',
  positionals: ['NAME'],
  options: LOCKS_OPTIONS,
  examples: [
    {
      line: 'holdfast locks show invoice:42 --store sqlite:shop.db',
      does: 'show holders and waiters in order of arrival',
    },
    {
      line: 'holdfast locks show invoice:42 --locks zookeeper://a:2181,b:2181,c:2181',
      does: 'show a lock in ZooKeeper',
    },
  ],
  run: (invocation) =>
    withLocks(invocation, async (locks) => {
      const name = invocation.positionals[0] as string
      const info = await locks.show(name)
      if (info === undefined) throw notHeld(name)
      return { exitCode: EXIT.ok, text: printDetails(info, invocation.io.columns), data: toLockView(info) }
    }),
}

const releaseCommand: Command = {
  name: 'locks release',
  summary: 'force the release of a lock',
  description: [
    'Use this command if a holder hangs. A holder that has crashed loses its lock when the lease expires.',
    'A running holder notices the release at its next renewal, and may write until then. A fence rejects',
    'these writes, but only after the next holder has written.',
  ].join('\n'),
  positionals: ['NAME'],
  options: { ...LOCKS_OPTIONS, force: { type: 'boolean', summary: 'confirm the release; required' } },
  examples: [
    {
      line: 'holdfast locks release invoice:42 --force',
      does: 'pass the lock to the next waiter',
    },
    {
      line: 'holdfast locks release invoice:42 --force --locks redis://127.0.0.1:6379',
      does: 'release a lock in Redis',
    },
  ],
  run(invocation) {
    if (!hasFlag(invocation, 'force')) {
      throw usageError('the holder may still be using the lock: pass --force to release it anyway')
    }
    return withLocks(invocation, async (locks, store) => {
      const name = invocation.positionals[0] as string
      // Without a store, release the lock directly, because the admin action needs the store's audit log.
      const info = await (store === undefined ? locks.forceRelease(name) : locks.show(name))
      if (info === undefined) throw notHeld(name)
      if (store !== undefined) {
        const admin = adminOf(store, { statementTimeoutMs: 30_000 })
        const { ids } = await runAs(invocation, admin, { action: 'locks.release', filter: { name } })
        if (ids.length === 0) throw notHeld(name)
      }
      const text = info.holders.map(({ holder, token }) => `released ${name} of ${holder}, token ${token}`)
      return { exitCode: EXIT.ok, text, data: { released: toLockView(info) } }
    })
  },
}

export const lockCommands: readonly Command[] = [listCommand, showCommand, releaseCommand]

function notHeld(name: string): CliError {
  return new CliError('NOT_FOUND', EXIT.problem, `nobody holds lock "${name}": see "holdfast locks list"`)
}

function printList(locks: readonly LockInfo[], columns: number | undefined): string[] {
  if (locks.length === 0) return ['no lock is held']
  const rows = locks.flatMap((lock) =>
    lock.holders.map((entry, i) => [
      lock.name,
      entry.mode,
      i === 0 ? `${lock.waiters.length}` : '',
      ...cells(entry),
    ]),
  )
  return printRows(['name', 'mode', 'waiters', 'token', 'age', 'left', 'holder'], rows, columns)
}

function printDetails({ name, holders, waiters }: LockInfo, columns: number | undefined): string[] {
  const rows = [
    ...holders.map((entry) => ['holds', entry.mode, ...cells(entry)]),
    ...waiters.map((entry) => ['waits', entry.mode, ...cells(entry)]),
  ]
  return [name, ...printRows(['', 'mode', 'token', 'age', 'left', 'holder'], rows, columns)]
}

/**
 * Prints a table if it fits the terminal. A wrapped table would put values under the wrong titles, so otherwise
 * each value gets a label, and the first and the last cell, which can have any length, get their own lines.
 */
function printRows(titles: string[], rows: string[][], columns = Infinity): string[] {
  const table = alignColumns([titles, ...rows])
  if (table.every((line) => stringWidth(line) <= columns)) return table
  return rows.flatMap(([heading = '', ...values]) => {
    const labelled = values.flatMap((value, i) => (value === '' ? [] : `${titles[i + 1]} ${value}`))
    return [heading, `  ${labelled.slice(0, -1).join(', ')}`, `  ${labelled.at(-1)}`]
  })
}

function cells({ holder, token, ageMs, leftMs }: LockEntryInfo): string[] {
  return [
    `${token}`,
    ageMs === null ? '-' : printAge(ageMs),
    leftMs === null ? '-' : printAge(leftMs),
    holder,
  ]
}
