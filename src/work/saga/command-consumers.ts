/**
 * Records which consumer has handled a saga's command.
 *
 * A command and its compensation can have different topics and consumers, so a barrier cannot belong to one
 * consumer. All handlers with the same `participant` option share one barrier. If a second consumer handles
 * the same command, the barrier sees it as a duplicate delivery. These records make it possible to
 * distinguish the two cases.
 *
 * Each record is an idempotency record with the scope `command/<step>/<phase>` and the saga's id. Its `phase`
 * is the participant, and its `result` is the consumer. The repair in the doc comment of `sagaHandler`'s
 * `participant` option relies on this.
 *
 * @see docs/design/participants-and-two-phase.md
 */
import { checkArguments } from '../../core/validation/arguments.ts'
import { type ConsumerId, consumerScope, parseConsumerScope } from '../../messaging/consumer-id.ts'
import type { StepCall } from '../../participant/step.ts'
import { sharedByCopies } from '../../store/engine/shared-by-copies.ts'
import { sql } from '../../store/sql/sql.ts'
import type { Transaction } from '../../store/store.ts'
import { enclosingScopes } from '../../store/transaction/enclosing-scope.ts'

/**
 * Maps each transaction that handles a command to its consumer. The consumer is identified by its group,
 * which stays the same if the consumer is renamed.
 */
export const commandConsumers = sharedByCopies('command-consumers', () => new WeakMap<object, ConsumerId>())

/** Returns undefined if no consumer has called the handler, as in a unit test. */
export function runningConsumer(): ConsumerId | undefined {
  return enclosingScopes()
    .map((scope) => commandConsumers.get(scope))
    .findLast(Boolean)
}

export interface Command {
  readonly call: StepCall
  /** Selects the barrier. Empty for handlers without the `participant` option. */
  readonly participant: string
  readonly retentionMs: number
}

/**
 * Records that `consumer` handles the command, and returns the command to pass to the barrier. For a
 * compensation, `resolveCompensation` may have adjusted it.
 * @throws CONFIG_INVALID if another consumer has handled it with the same barrier
 */
export async function claimCommand(
  tx: Transaction,
  given: Command,
  consumer: ConsumerId | undefined,
): Promise<Command> {
  if (consumer === undefined) return given
  const command =
    given.call.phase === 'compensate'
      ? resolveCompensation(given, consumer, await readClaims(tx, given.call))
      : given
  const first = await insertClaim(tx, command, consumerScope(consumer))
  checkArguments(
    'sagaHandler',
    first === consumerScope(consumer) ||
      `the consumer "${parseConsumerScope(first)?.group}" has already handled this command in this database, ` +
        `so "${consumer.group}" would be skipped. Set the participant option only on the consumer that you added, ` +
        'for both its handlers, and never change it while that consumer has open sagas. If the added consumer ' +
        'has already handled commands, first follow "If you forgot the option" in the participant reference',
  )
  return command
}

/** Returns the `participant` options with which these groups have handled a command. */
export async function participantsOf(
  tx: Transaction,
  call: StepCall,
  groups: readonly string[],
): Promise<string[]> {
  const claims = await readClaims(tx, call)
  return claims
    .filter((claim) => claim.isForward && groups.includes(parseConsumerScope(claim.consumer)?.group ?? ''))
    .map((claim) => claim.participant)
}

interface Claim {
  readonly isForward: boolean
  readonly participant: string
  readonly consumer: string
  readonly ageMs: number
}

/**
 * A compensation uses the same barrier as the consumer used for the command, even if the consumer's
 * `participant` option has changed since.
 *
 * If `applied` is set and the barrier has no record of the command, the barrier reports that it has lost
 * data. But the saga sets `applied` as soon as *any* consumer has replied, and this participant may have
 * declined the command or may have been added later. So the flag is cleared if the consumer records show that
 * nothing was lost.
 */
function resolveCompensation(command: Command, consumer: ConsumerId, claims: readonly Claim[]): Command {
  const forwards = claims.filter(({ isForward }) => isForward)
  const own = forwards.filter((claim) => claim.consumer === consumerScope(consumer))
  const { participant } = own.find((claim) => claim.participant === command.participant) ?? own[0] ?? command
  // Another participant's record explains the reply only if that participant has its own consumer on this
  // topic. Otherwise it may be this very participant, under an earlier value of the `participant` option.
  const readsTopic = (name: string) =>
    claims.some(
      (claim) => claim.participant === name && parseConsumerScope(claim.consumer)?.topic === consumer.topic,
    )
  const isExplained = forwards.some(
    (claim) =>
      claim.participant === participant ||
      (claim.ageMs < command.retentionMs && readsTopic(claim.participant)),
  )
  return { ...command, participant, call: { ...command.call, applied: command.call.applied && !isExplained } }
}

function scopeOf({ step, phase }: StepCall): string {
  return `command/${step}/${phase}`
}

/** Reads the records of which consumer has handled a compensation and its command, for all participants. */
async function readClaims(tx: Transaction, call: StepCall): Promise<Claim[]> {
  const forward = scopeOf({ ...call, phase: 'do' })
  const rows = await tx.query<{ scope: string; phase: string; result: string; age_ms: unknown }>(sql`
    select scope, phase, result, ${tx.store.dialect.nowMs} - recorded_at_ms as age_ms
    from ${tx.store.table('idempotency_record')}
    where scope in (${forward}, ${scopeOf(call)})
      and id = ${call.saga}`)
  return rows.map(({ scope, phase, result, age_ms }) => ({
    isForward: scope === forward,
    participant: phase,
    consumer: result,
    ageMs: Number(age_ms),
  }))
}

/**
 * Records the consumer of a command, and returns the consumer that was recorded first. On a conflict, the
 * update changes nothing, but it waits for the concurrent insert and returns its row.
 */
async function insertClaim(
  tx: Transaction,
  { call, participant, retentionMs }: Command,
  consumer: string,
): Promise<string> {
  const { table, dialect } = tx.store
  const [row] = await tx.query<{ result: string }>(sql`
    insert into ${table('idempotency_record')} as present
      (scope, id, phase, epoch, result, recorded_at_ms, retention_ms)
    values
      (${scopeOf(call)}, ${call.saga}, ${participant}, 0, ${consumer}, ${dialect.nowMs}, ${BigInt(retentionMs)})
    on conflict (scope, id, phase) do update set result = present.result
    returning result`)
  return row?.result as string
}
