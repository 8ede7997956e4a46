import * as v from 'valibot'
import { HoldfastError } from '../../../core/errors/errors.ts'
import { decodeResult } from '../../../core/validation/codec.ts'
import { durationMs, resolveOptions } from '../../../core/validation/option-schemas.ts'
import { checkSchema } from '../../../core/validation/standard-schema.ts'
import type { ReceiveOptions } from '../definition.ts'
import type { BranchPosition } from '../execution/branch-position.ts'
import { type CallRow, STAGE } from '../journal/rows.ts'
import type { Signal } from '../journal/signals.ts'
import { standardSchema } from '../journal/value.ts'
import { mayBegin, settledAs } from './perform.ts'

/** A wait can last up to 100 years. */
const waitDuration = durationMs({ min: 0, max: 3_155_760_000_000 })
const Sleep = v.object({ ms: waitDuration })
const Receive = v.object({ timeoutMs: v.optional(waitDuration), schema: v.optional(standardSchema) })

export function callSleep(branch: BranchPosition, name: string, ms: number): Promise<void> {
  return branch.begin('sleep', name, async (call) => {
    resolveOptions(`sleep "${name}"`, Sleep, { ms })
    const { run } = branch
    if (call.row === undefined) await mayBegin(branch)
    const row =
      call.row ??
      run.put(
        branch.newRow(call, {
          stage: STAGE.settled,
          outcome: 'done',
          dueAtMs: Math.ceil(run.env.nowMs() + ms),
        }),
      )
    const untilMs = row.dueAtMs as number
    while (untilMs > run.env.nowMs()) await run.wait(untilMs, `sleep "${call.step}"`, branch.signal)
    branch.lastMs = Math.max(branch.lastMs, untilMs)
  })
}

export function callReceive(
  branch: BranchPosition,
  name: string,
  options: ReceiveOptions<unknown> = {},
): Promise<unknown> {
  return branch.begin('receive', name, async (call) => {
    const { timeoutMs, schema } = resolveOptions(`receive "${name}"`, Receive, options)
    const { run } = branch
    let { row } = call
    if (row?.stage !== STAGE.settled) {
      await mayBegin(branch)
      const dueAtMs = timeoutMs === undefined ? null : Math.ceil(run.env.nowMs() + timeoutMs)
      row ??= timeoutMs === undefined ? branch.newRow(call, {}) : run.put(branch.newRow(call, { dueAtMs }))
      const signal = await nextSignal(branch, call.position, name, row.dueAtMs)
      row =
        signal === undefined
          ? run.put(
              settledAs(
                branch,
                row,
                'refused',
                new HoldfastError('WAIT_TIMEOUT', { subject: `"${name}"`, timeoutMs: timeoutMs ?? 0 }),
              ),
            )
          : run.put({
              ...settledAs(branch, row, 'done'),
              inputHash: signal.key,
              result: signal.payload,
            })
    }
    return received(branch, row, `"${name}"`, { schema, timeoutMs })
  })
}

/** Waits for the next signal with this name. Returns undefined if none has arrived by `untilMs`. */
export async function nextSignal(
  { run, signal: closed }: BranchPosition,
  position: string,
  name: string,
  untilMs: number | null,
  reason = `signal "${name}"`,
): Promise<Signal | undefined> {
  for (;;) {
    await run.mayBegin()
    const signal = run.mailbox.take(name, position)
    if (signal !== undefined) return signal
    if (untilMs !== null && untilMs <= run.env.nowMs()) return undefined
    await run.wait(untilMs ?? undefined, reason, closed)
  }
}

/** @throws WAIT_TIMEOUT, PAYLOAD_INVALID */
export function received(
  branch: BranchPosition,
  row: CallRow,
  what: string,
  {
    schema,
    timeoutMs = 0,
  }: { readonly [Name in keyof ReceiveOptions<unknown>]: ReceiveOptions<unknown>[Name] | undefined },
): unknown {
  branch.advanceTime(row)
  if (row.outcome !== 'done') throw new HoldfastError('WAIT_TIMEOUT', { subject: what, timeoutMs })
  const payload = decodeResult(row.result)
  return schema === undefined ? payload : checkSchema(what, schema, payload)
}
