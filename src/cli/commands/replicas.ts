import { audited } from '../../admin/actions/audit.ts'
import { plural } from '../../core/text/plural.ts'
import { printAge } from '../../core/text/print-age.ts'
import {
  type Conflict,
  type ConflictDecision,
  type ConflictSide,
  listConflicts,
  purgeConflicts,
  showConflict,
} from '../../replication/replica/conflicts.ts'
import { type ReplicaStatus, readReplicaStatus } from '../../replication/replica/status.ts'
import { actorOf } from '../actor.ts'
import { CliError, usageError } from '../cli-error.ts'
import { type Command, EXIT, textValue } from '../command.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { alignColumns } from '../text-table.ts'
import { readLimit, wholeNumber } from '../whole-number.ts'

const replicaStatusCommand: Command = {
  name: 'replicas status',
  summary: 'show how far this replica may be behind each of its peers',
  options: {
    ...STORE_OPTIONS,
    'max-stale-ms': {
      type: 'string',
      value: 'N',
      summary: 'exit with 1 if reads may be more than N ms out of date',
    },
  },
  examples: [
    {
      line: 'holdfast replicas status --store sqlite:berlin.db',
      does: 'show the replica berlin and its peers',
    },
  ],
  run(invocation) {
    const maxStaleMs = wholeNumber(invocation, 'max-stale-ms', { min: 0, max: Number.MAX_SAFE_INTEGER })
    return withStore(invocation, async ({ store }) => {
      const found = await readReplicaStatus(store)
      if (found === undefined) {
        throw new CliError(
          'NOT_FOUND',
          EXIT.problem,
          'this store is not a replica yet: no replica has written to it',
        )
      }
      const stale = maxStaleMs !== undefined && (found.staleMs === null || found.staleMs > maxStaleMs)
      return { exitCode: stale ? EXIT.problem : EXIT.ok, text: printReplicaStatus(found), data: found }
    })
  },
}

const listCommand: Command = {
  name: 'replicas conflicts list',
  summary: 'list conflicts between concurrent writes, and how they were resolved',
  options: {
    ...STORE_OPTIONS,
    collection: { type: 'string', value: 'NAME', summary: 'filter by collection' },
    key: { type: 'string', value: 'KEY', summary: 'filter by record key' },
    limit: { type: 'string', value: 'N', summary: 'show at most N conflicts; default 100' },
  },
  examples: [
    {
      line: 'holdfast replicas conflicts list --collection cart',
      does: 'list the conflicts of one collection, newest first',
    },
  ],
  run(invocation) {
    const limit = readLimit(invocation, 100)
    const collection = textValue(invocation, 'collection')
    const key = textValue(invocation, 'key')
    return withStore(invocation, async ({ store }) => {
      const conflicts = await listConflicts(store, {
        limit,
        ...(collection !== undefined && { collection }),
        ...(key !== undefined && { key }),
      })
      return { exitCode: EXIT.ok, text: printList(conflicts), data: { conflicts } }
    })
  },
}

const showCommand: Command = {
  name: 'replicas conflicts show',
  summary: 'show both sides of one conflict, and the decision',
  positionals: ['ID'],
  options: STORE_OPTIONS,
  examples: [
    { line: 'holdfast replicas conflicts show 3vJqD0pYb1hXc2aE', does: 'show the conflicting values' },
  ],
  run: (invocation) =>
    withStore(invocation, async ({ store }) => {
      const id = invocation.positionals[0] as string
      const conflict = await showConflict(store, id)
      if (conflict === undefined) {
        const text = `conflict "${id}" does not exist: see "holdfast replicas conflicts list"`
        throw new CliError('NOT_FOUND', EXIT.problem, text)
      }
      return { exitCode: EXIT.ok, text: printDetails(conflict), data: conflict }
    }),
}

const purgeCommand: Command = {
  name: 'replicas conflicts purge',
  summary: 'delete the logged conflicts of one record, with their values',
  description: 'Each member has its own log, so run this at all of them. The record itself does not change.',
  options: {
    ...STORE_OPTIONS,
    collection: { type: 'string', value: 'NAME', summary: "the record's collection" },
    key: { type: 'string', value: 'KEY', summary: "the record's key" },
  },
  examples: [
    {
      line: 'holdfast replicas conflicts purge --collection cart --key ada',
      does: "delete the former values of Ada's cart",
    },
  ],
  run(invocation) {
    const collection = textValue(invocation, 'collection')
    const key = textValue(invocation, 'key')
    if (collection === undefined || key === undefined) throw usageError('pass both --collection and --key')
    return withStore(invocation, async ({ store }) => {
      const filter = { collection, key }
      const entry = { actor: actorOf(invocation), action: 'conflicts.purge', filter, item: key }
      const count = await audited(store, entry, () => purgeConflicts(store, filter))
      return { exitCode: EXIT.ok, text: [`purged ${plural(count, 'conflict')}`], data: { count } }
    })
  },
}

export const replicaCommands: readonly Command[] = [
  replicaStatusCommand,
  listCommand,
  showCommand,
  purgeCommand,
]

function printReplicaStatus(status: ReplicaStatus): string[] {
  const { replica, staleMs, peers, records, tombstones, conflicts, outbox } = status
  const age = (ms: number | null): string => (ms === null ? 'never' : `${printAge(ms)} ago`)
  const rows = peers.map((peer) => [
    peer.replica,
    age(peer.heardAgoMs),
    age(peer.pulledAgoMs),
    age(peer.hasOursAgoMs),
  ])
  return [
    staleMs === null
      ? `${replica}: the age of reads is unknown until this replica has pulled from every peer`
      : `${replica}: reads are at most ${printAge(staleMs)} old`,
    `${records} records, ${tombstones} tombstones, ${conflicts} conflicts, ` +
      `${outbox.backlog} changes to send (oldest ${printAge(outbox.oldestAgeMs)})`,
    ...alignColumns([['peer', 'last contact', 'caught up with peer', 'peer caught up'], ...rows]),
  ]
}

function printList(conflicts: readonly Conflict[]): string[] {
  if (conflicts.length === 0) return ['no conflicts']
  const rows = conflicts.map(({ id, atMs, collection, key, policy, sides, decision }) => [
    id,
    new Date(atMs).toISOString(),
    collection,
    key,
    policy,
    sides.map(({ replica }) => replica).join(' '),
    decision.kind,
  ])
  return alignColumns([['id', 'found at', 'collection', 'key', 'policy', 'sides', 'decision'], ...rows])
}

function printDetails({ id, atMs, collection, key, policy, sides, decision }: Conflict): string[] {
  return [
    `${id}: "${key}" of "${collection}", ${policy}, found at ${new Date(atMs).toISOString()}`,
    ...sides.map(printSide),
    `decision  ${printDecision(decision)}`,
  ]
}

function printSide({ replica, count, at, deleted, value }: ConflictSide): string {
  return `${replica} ${count} (${at})  ${deleted ? 'deletes' : JSON.stringify(value)}`
}

function printDecision(decision: ConflictDecision): string {
  switch (decision.kind) {
    case 'value':
      return JSON.stringify(decision.value)
    case 'siblings':
      return `all values are kept: ${decision.values.map((value) => JSON.stringify(value)).join(', ')}`
    case 'deleted':
      return 'deleted'
    case 'failed':
      return `the merge function threw: ${decision.error.headline}`
  }
}
