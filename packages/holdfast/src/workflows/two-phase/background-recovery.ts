import * as v from 'valibot'
import {
  abortSignal,
  ageMs,
  durationMs,
  type EntriesOf,
  flag,
  resolveOptions,
} from '../../core/validation/option-schemas.ts'
import { type Background, background } from '../../primitives/worker/background.ts'
import { every } from '../../primitives/worker/every.ts'
import type { Store } from '../../store/store.ts'
import type { RecoverOptions, RecoveryOptions, ResolvedTwoPhase } from './options.ts'
import { IN_DOUBT_MS } from './options.ts'
import type { RecoveryReport } from './recover.ts'

export interface Recovery extends Background {
  /** The report of the most recent recovery pass. */
  readonly last: RecoveryReport | undefined
}

const Options = v.object({
  intervalMs: v.optional(durationMs(), 5_000),
  inDoubtTimeoutMs: v.optional(ageMs, IN_DOUBT_MS),
  timeoutMs: v.optional(durationMs(), 5_000),
  autostart: v.optional(flag, true),
  signal: v.optional(abortSignal),
} satisfies EntriesOf<RecoveryOptions>)

/** Periodically ends the prepared transactions of coordinators that have crashed. */
export function startRecovery(
  store: Store,
  { name, log }: ResolvedTwoPhase,
  given: RecoveryOptions,
  recoverOnce: (options: RecoverOptions) => Promise<RecoveryReport>,
): Recovery {
  const { intervalMs, signal, autostart, ...limits } = resolveOptions('recovery', Options, given)
  let last: RecoveryReport | undefined
  let reported = new Set<string>()
  const options = {
    name: 'two-phase recovery',
    fields: { twoPhase: name },
    clock: store.clock,
    log,
    drainTimeoutMs: 5_000,
    autostart,
    signal,
  }
  const worker = background(options, (life) => {
    const finishing = life.activity('finish all two-phase transactions')
    return every(life, { name: 'recover two-phase transactions', intervalMs }, async () => {
      last = await recoverOnce({ ...limits, signal: life.aborting })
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
  return Object.defineProperty(worker, 'last', { get: () => last, enumerable: true }) as Recovery
}
