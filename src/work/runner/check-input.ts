/** Applies the worker's schema to the input of work that is about to run. See start/input-schema.ts. */
import { errorText } from '../../core/errors/error-text.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { orAbort } from '../../core/time/abort.ts'
import { sql } from '../../store/sql/sql.ts'
import type { WorkRun } from '../replay/work-run.ts'
import { CRASHES_MAX } from '../rows/holders.ts'
import { INPUT_CHECK, JOB_CALL, STAGE } from '../rows/rows.ts'
import { isSameValue } from '../rows/value.ts'
import { convertInput, withAddedFields } from '../start/input-schema.ts'

/** If an async schema takes longer than this, the input is treated as invalid. */
const TIMEOUT_MS = 60_000

/**
 * True if the worker must apply its schema to the input before the item runs. A saga that has made a call is
 * not checked again, because its replay needs the same input to take the same path. Nor is one whose calls were not loaded.
 */
export function needsInputCheck({ row, env, calls, isJob }: WorkRun): boolean {
  if (env.definition.options.schema === undefined || row.inputCheck !== INPUT_CHECK.applies) return false
  return isJob || (row.crashes < CRASHES_MAX && ![...calls].some(({ step }) => step !== ''))
}

/** Returns the input for the item's function, or else says why the schema rejects it. Never throws. */
export async function applySchema(
  { row, env: { definition } }: WorkRun,
  stored = row.input,
): Promise<{ readonly input: string | null } | { readonly refusal: string }> {
  const { schema } = definition.options
  const subject = `input of ${definition.kind} "${definition.name}"`
  try {
    const input = schema === undefined ? stored : convertInput(subject, schema, stored)
    return { input: input instanceof Promise ? await orAbort(input, AbortSignal.timeout(TIMEOUT_MS)) : input }
  } catch (error) {
    // Only the text of PAYLOAD_INVALID is safe to store. Any other error comes from the application's schema,
    // and may quote the input.
    const problem = isHoldfastError(error, 'PAYLOAD_INVALID')
      ? errorText(error)
      : 'the schema has thrown an error'
    return { refusal: `${problem.slice(0, 500)}; a schema must not depend on the time or on stored data` }
  }
}

/**
 * Applies the worker's schema, and replaces the run's input with the result. Parks the item if the schema
 * rejects the input.
 */
export async function checkInput(run: WorkRun): Promise<void> {
  run.activity.enter()
  const checked = await applySchema(run)
  if (run.over) return
  if ('refusal' in checked) {
    await run.durable() // a start in this process may still be on its way to the store
    if (!onlyHasToEnd(run)) return awaitOtherSchema(run, checked.refusal)
  } else if (!isSameValue(checked.input, run.row.input)) {
    await storeInput(run, checked.input)
    if (run.over) return
    run.row = { ...run.row, input: checked.input }
  }
  run.activity.leave()
}

/**
 * Stores an input that the worker's schema has changed. A saga stores the whole converted input, because each
 * replay needs the same one. A job stores only the fields that the schema has added, so that all its attempts
 * see the same generated default. Fields that the schema has changed are not stored, because an old worker's
 * schema may have replaced a value that it does not know with a fallback.
 */
async function storeInput(run: WorkRun, input: string | null): Promise<void> {
  const { schema } = run.env.definition.options
  const stored =
    run.isJob && schema !== undefined
      ? await orAbort(withAddedFields(schema, run.row.input, input), AbortSignal.timeout(TIMEOUT_MS)).catch(
          () => run.row.input,
        )
      : input
  if (stored === run.row.input) return
  const again = await applySchema(run, stored)
  const givesSameInput = 'input' in again && isSameValue(again.input, input)
  if (run.over || (run.isJob && !givesSameInput)) return
  run.addStatement((tx) =>
    tx.execute(sql`
      update ${tx.store.table('work')}
      set input = ${stored},
        input_check = ${givesSameInput ? INPUT_CHECK.applies : INPUT_CHECK.converted}
      where id = ${run.id}`),
  )
  await run.durable()
}

/**
 * True if the item will make no more attempts, so that it does not need a valid input. A rejected input must
 * not hold back a cancellation, a timeout or `onFailure`.
 */
function onlyHasToEnd({ row, env, calls, cancellation, isCancelRequested, isJob }: WorkRun): boolean {
  const hasSettled = isJob && (calls.get(JOB_CALL.position)?.stage ?? STAGE.begun) !== STAGE.begun
  const isOverdue = (row.deadlineAtMs ?? Infinity) <= env.nowMs()
  return hasSettled || isOverdue || isCancelRequested || cancellation.cause !== undefined
}

function awaitOtherSchema(run: WorkRun, refusal: string): void {
  // The claim has marked the item as begun, although it has done nothing. Remove that mark, so that a
  // cancellation can end the item without a worker, and a saga counts towards its rate when it really begins.
  // A debounced item keeps the mark, because its key may already have a newer item that has not begun, and
  // only one is allowed.
  if (run.calls.size === 0)
    run.addStatement((tx) =>
      tx.execute(sql`
        update ${tx.store.table('work')}
        set begun = 0
        where id = ${run.id}
          and coalesce(dedup, 'unique') = 'unique'`),
    )
  if (run.row.mismatchedAtMs === null)
    run.env.log.warn(`${run.env.definition.kind} waits for a worker whose schema accepts its input`, {
      ...run.logFields,
      reason: refusal,
    })
  run.awaitOtherCode({ for: 'code', name: refusal, isInputRefused: true }, run.row.deadlineAtMs)
}
