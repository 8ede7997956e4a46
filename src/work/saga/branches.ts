/**
 * Implements `s.all` and `s.race`. Branches run concurrently, and each branch numbers its calls separately.
 * A *closed* branch has an aborted signal: its open calls throw immediately, and no later call runs.
 */

import { setMaxListeners } from 'node:events'
import { HoldfastError } from '../../core/errors/errors.ts'
import { linkSignals } from '../../core/time/abort.ts'
import { deferred } from '../../core/time/deferred.ts'
import { never } from '../replay/active-calls.ts'
import {
  assertName,
  BranchPosition,
  type ContextOf,
  type PositionedCall,
  racingBranch,
} from '../replay/branch-position.ts'
import { callsUnder } from '../replay/compensate.ts'
import { REPLAYED } from '../replay/event-queue.ts'
import { compensateFirst, settledAs } from '../replay/perform.ts'
import { STAGE } from '../rows/rows.ts'
import { hashValue } from '../rows/value.ts'

type Branches = Readonly<Record<string, (s: never) => Promise<unknown>>>

type BranchOutcome =
  { readonly ok: true; readonly value: unknown } | { readonly ok: false; readonly error: unknown }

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
    const resultOf = (outcome: BranchOutcome | undefined): unknown => outcome?.ok && outcome.value
    return Object.fromEntries(Object.keys(branches).map((key) => [key, resultOf(outcomes.get(key))]))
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
 * finish. In `s.all`, it is the first branch to fail. The record is durable before any compensation starts.
 * The branches start synchronously, so that their calls have the same order in every run.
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
  for (const key of Object.keys(branches)) assertName('branch', key)
  if (call.row === undefined) branch.signal.throwIfAborted()
  const row = call.row ?? run.effects.beginBranches(run, branch.newRow(call, { inputHash }))
  if (row === undefined) return never()
  let decider = row.result === null ? undefined : (JSON.parse(row.result) as string)
  const parts = Object.entries(branches).map(([key, code]) => {
    const controller = linkSignals(branch.signal)
    const path = `${call.step}/${key}/`
    const { signal } = controller
    setMaxListeners(0, signal)
    const { forward, lastMs } = branch
    return { key, code, controller, nested: new BranchPosition(run, { path, signal, forward, lastMs }) }
  })
  const closeOthers = (): void => {
    for (const { key, controller } of parts)
      if (key !== decider) controller.abort(new BranchClosedError(call.step, decider as string, kind))
  }
  const settle = (result: string | null): void => {
    if (row.stage !== STAGE.begun) return
    const settledAtMs = parts.reduce((ms, { nested }) => Math.max(ms, nested.lastMs), run.env.nowMs())
    run.put({ ...settledAs(branch, row, 'done'), result, settledAtMs })
  }
  // In a replay, the journal already names the deciding branch. Abort the others when the replay ends,
  // without waiting for that branch: it may be awaiting a promise that is not a saga call, and the others
  // must not continue meanwhile.
  if (decider !== undefined) run.replay.timeline.add({ atMs: REPLAYED }, closeOthers)
  const outcomes = new Map<string, BranchOutcome>()
  const decided = deferred<void>()
  const running = parts.map(async ({ key, code, nested }) => {
    const start = () => nested.runCode(() => code(contextOf(nested) as never))
    const outcome = await (kind === 'race' ? racingBranch.run(nested, start) : start()).then(
      (value): BranchOutcome => ({ ok: true, value }),
      (error: unknown): BranchOutcome => ({ ok: false, error }),
    )
    nested.close()
    outcomes.set(key, outcome)
    if (decider === undefined && !branch.signal.aborted && (kind === 'race' || !outcome.ok)) {
      decider = key
      settle(JSON.stringify(key))
    }
    if (key !== decider) return
    closeOthers()
    decided.resolve()
  })
  await run.activity.pause(Promise.race([decided.promise, Promise.all(running)]))
  for (const [i, { nested }] of call.row === undefined ? [] : parts.entries())
    await checkReplayed(nested, running[i] as Promise<void>)
  if (decider === undefined) {
    if (!branch.signal.aborted) settle(null)
    return { outcomes, decider }
  }
  const deciding = `${call.step}/${decider}/`
  const isClosed = (position: string) =>
    position.startsWith(`${call.step}/`) && !position.startsWith(deciding)
  // The code of the aborted branches is not awaited, because it can make no further call.
  for (const [position, ended] of run.sagaCalls.open) if (isClosed(position)) await run.activity.pause(ended)
  const lost = callsUnder(run, [`${call.step}/`]).filter(({ position }) => isClosed(position))
  if (kind === 'race' && run.replay.mailbox.requeue(lost)) run.activity.wake()
  await compensateFirst(branch, call, lost, { includeSucceeded: kind === 'race' })
  return { outcomes, decider }
}

/**
 * Resolves if the branch has made all the calls that the journal has for it. Otherwise reports a mismatch,
 * and never settles. First lets the branch's code finish, because an aborted branch may not have reached
 * those calls yet.
 */
async function checkReplayed({ run, path, signal }: BranchPosition, running: Promise<void>): Promise<void> {
  // Check nested branches only if this branch was aborted. A branch can also end without awaiting a nested
  // `s.all`, whose branches then make their calls later.
  const depth = { isNested: signal.aborted }
  if (run.calls.firstUnreplayed(path, depth) !== undefined) await run.activity.pause(running)
  if (!run.replay.checkReplayed(path, depth)) await never()
}

/** The abort reason for the remaining branches after one branch has won or failed. */
class BranchClosedError extends Error {
  override readonly name = 'BranchClosedError'
  constructor(step: string, decider: string, kind: 'all' | 'race') {
    super(`branch "${decider}" of "${step}" ${kind === 'race' ? 'won' : 'failed first'}`)
  }
}
