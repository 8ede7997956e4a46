/**
 * Implements `s.all` and `s.race`. Branches run concurrently, and each branch numbers its calls separately,
 * so a replay does not depend on timing. A *closed* branch has an aborted signal and cannot begin new calls.
 */

import { HoldfastError } from '../../../core/errors/errors.ts'
import { anySignal } from '../../../core/time/abort.ts'
import { never } from '../execution/active-calls.ts'
import type { ContextOf } from '../execution/branch-position.ts'
import { assertName, BranchPosition, type PositionedCall } from '../execution/branch-position.ts'
import { callsUnder, compensateCalls } from '../execution/compensate.ts'
import { STAGE } from '../journal/rows.ts'
import { hashValue } from '../journal/value.ts'
import { mayBegin, settledAs } from './perform.ts'

type Branches = Readonly<Record<string, (s: never) => Promise<unknown>>>

type BranchOutcome =
  | { readonly ok: true; readonly value: unknown }
  | { readonly ok: false; readonly error: unknown }

/** Runs all branches. If a branch fails, aborts the other branches and throws its error. */
export function callAll(
  contextOf: ContextOf,
  branch: BranchPosition,
  name: string,
  branches: Branches,
): Promise<unknown> {
  return branch.begin('all', name, async (call) => {
    const { outcomes, decider } = await runBranches(contextOf, branch, call, branches, 'all')
    const failed =
      decider === undefined ? [...outcomes.values()].find(({ ok }) => !ok) : outcomes.get(decider)
    if (failed !== undefined) throw failed.ok ? branch.signal.reason : failed.error
    return Object.fromEntries([...outcomes].map(([key, outcome]) => [key, outcome.ok && outcome.value]))
  })
}

/** Runs all branches. The first branch to finish wins. The other branches are aborted and compensated. */
export function callRace(
  contextOf: ContextOf,
  branch: BranchPosition,
  name: string,
  branches: Branches,
): Promise<unknown> {
  return branch.begin('race', name, async (call) => {
    if (Object.keys(branches).length === 0)
      throw new HoldfastError('CONFIG_INVALID', {
        subject: `race "${name}"`,
        problems: ['it has no branches'],
      })
    const { outcomes, decider } = await runBranches(contextOf, branch, call, branches, 'race')
    const won = decider === undefined ? undefined : outcomes.get(decider)
    if (won === undefined) throw branch.signal.reason
    if (!won.ok) throw won.error
    return won.value
  })
}

/**
 * Runs the branches and records which branch decided the outcome. In `s.race`, that is the first branch to
 * finish. In `s.all`, it is the first branch to fail. The record is durable before any compensation starts. A
 * replay aborts all other branches in advance, so it has the same outcome.
 */
async function runBranches(
  contextOf: ContextOf,
  branch: BranchPosition,
  call: PositionedCall,
  branches: Branches,
  kind: 'all' | 'race',
): Promise<{ outcomes: Map<string, BranchOutcome>; decider: string | undefined }> {
  const { run } = branch
  // Detect renamed branches. A replay would not find their calls in the journal, and would run them again.
  const inputHash = hashValue(JSON.stringify(Object.keys(branches).sort()))
  if (!branch.isSameInput(call, inputHash)) return never()
  if (call.row === undefined) await mayBegin(branch)
  const row = call.row ?? run.put(branch.newRow(call, { inputHash }))
  let decider = row.result === null ? undefined : (JSON.parse(row.result) as string)
  const parts = Object.entries(branches).map(([key, code]) => {
    assertName('branch', key)
    const controller = new AbortController()
    const path = `${call.step}/${key}/`
    const signal = anySignal(branch.signal, controller.signal) as AbortSignal
    const { forward, lastMs } = branch
    return { key, code, controller, path, branch: new BranchPosition(run, { path, signal, forward, lastMs }) }
  })
  const closeOthers = (): void => {
    for (const { key, controller } of parts)
      if (key !== decider) controller.abort(new BranchClosedError(call.step, decider as string, kind))
  }
  const settle = (result: string | null): void => {
    if (row.stage === STAGE.begun) run.put({ ...settledAs(branch, row, 'done'), result })
  }
  if (decider !== undefined) closeOthers()
  const running = parts.map(async ({ key, code, branch: nested }): Promise<[string, BranchOutcome]> => {
    const outcome = await (async () => code(contextOf(nested) as never))().then(
      (value): BranchOutcome => ({ ok: true, value }),
      (error: unknown): BranchOutcome => ({ ok: false, error }),
    )
    if (call.row !== undefined && !run.checkReplayed(nested.path)) return never()
    if (decider === undefined && !branch.signal.aborted && (kind === 'race' || !outcome.ok)) {
      decider = key
      settle(JSON.stringify(key))
      closeOthers()
    }
    return [key, outcome]
  })
  const outcomes = new Map(await run.pause(Promise.all(running)))
  if (branch.signal.aborted && decider === undefined) return { outcomes, decider }
  if (decider === undefined) settle(null)
  branch.advanceTime(run.calls.get(call.position) ?? row)
  for (const part of parts)
    if (kind === 'all' || part.key === decider) branch.lastMs = Math.max(branch.lastMs, part.branch.lastMs)
  const closed = parts.filter(({ key }) => decider !== undefined && key !== decider)
  const lost = callsUnder(
    run,
    closed.map(({ path }) => path),
  )
  if (kind === 'race' && run.mailbox.requeue(lost)) run.wake()
  if (!branch.signal.aborted && !(await compensateCalls(run, lost, { includeSucceeded: kind === 'race' })))
    return never()
  return { outcomes, decider }
}

/** The abort reason for the remaining branches after one branch has won or failed. */
class BranchClosedError extends Error {
  override readonly name = 'BranchClosedError'
  constructor(step: string, decider: string, kind: 'all' | 'race') {
    super(`branch "${decider}" of "${step}" ${kind === 'race' ? 'won' : 'failed first'}`)
  }
}
