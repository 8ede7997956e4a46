import { type Background, BackgroundPart } from '../primitives/worker/background.ts'
import { every } from '../primitives/worker/every.ts'
import type { RecoveryOptions } from './options.ts'
import type { RecoveryReport } from './recover.ts'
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
      for (const { id, lostIn } of last.lost.filter(({ id }) => !reported.has(id)))
        life.log.error('a database has lost its part of a two-phase transaction', { id, lostIn })
      reported = new Set(last.lost.map(({ id }) => id))
      const problem = problemOf(last)
      if (problem === undefined) finishing.succeeded()
      else finishing.failed(problem)
      if (last.committed + last.rolledBack > 0) life.log.info('two-phase transactions recovered', { ...last })
    })
  })
}

/** Runs the single pass of a drain. Logs a warning and returns false if it has left due work undone. */
export async function drainRecovery(twoPhase: TwoPhase, signal: AbortSignal): Promise<boolean> {
  const { name, log, recovery } = twoPhase.options
  const error = await twoPhase.recover({ ...recovery, signal }).then(problemOf, (thrown: unknown) => thrown)
  if (error !== undefined && !signal.aborted)
    log.warn('could not finish all two-phase transactions', { twoPhase: name, error })
  return error === undefined
}

function problemOf({ lost, unreachable, pending }: RecoveryReport): Error | undefined {
  if (lost.length > 0)
    return new Error(`${lost.length} transactions are partly lost; see "holdfast two-phase list"`)
  const absent = unreachable[0] ?? pending[0]?.participant
  if (absent === undefined) return undefined
  const cause = pending.find(({ participant }) => participant === absent)?.error
  const reason = `participant "${absent}" is not available or has unfinished transactions`
  return new Error(`${reason}; see "holdfast two-phase list"`, { cause })
}
