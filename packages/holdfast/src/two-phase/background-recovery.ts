import { type Background, BackgroundPart } from '../primitives/worker/background.ts'
import { every } from '../primitives/worker/every.ts'
import type { RecoveryOptions } from './options.ts'
import type { TwoPhase } from './two-phase.ts'

/** Periodically ends the prepared transactions of coordinators that have crashed. */
export function backgroundRecovery(
  twoPhase: TwoPhase,
  { intervalMs, ...limits }: RecoveryOptions & { readonly intervalMs: number },
): Background {
  const { name, log } = twoPhase.options
  let reported = new Set<string>()
  const about = {
    name: 'two-phase recovery',
    fields: { twoPhase: name },
    clock: twoPhase.decisionStore.clock,
  }
  return new BackgroundPart({ ...about, log, drainTimeoutMs: 5_000 }, (life) => {
    const finishing = life.activity('finish all two-phase transactions')
    return every(life, { name: 'recover two-phase transactions', intervalMs }, async () => {
      const last = await twoPhase.recover({ ...limits, signal: life.aborting })
      life.started()
      const absent = last.unreachable[0] ?? last.pending[0]?.participant
      for (const { id, lostIn } of last.lost.filter(({ id }) => !reported.has(id)))
        life.log.error('a database has lost its part of a two-phase transaction', { id, lostIn })
      reported = new Set(last.lost.map(({ id }) => id))
      if (reported.size > 0)
        finishing.failed(
          new Error(`${reported.size} transactions are partly lost; see "holdfast two-phase list"`),
        )
      else if (absent === undefined) finishing.succeeded()
      else {
        const cause = last.pending.find(({ participant }) => participant === absent)?.error
        const reason = `participant "${absent}" is not available or has unfinished transactions`
        finishing.failed(new Error(`${reason}; see "holdfast two-phase list"`, { cause }))
      }
      if (last.committed + last.rolledBack > 0) life.log.info('two-phase transactions recovered', { ...last })
    })
  })
}
