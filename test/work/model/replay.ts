/**
 * Replays a saga's code against its rows, without side effects. Returns the calls made and how the code
 * ended.
 */
import type { Code, Row, Rules, Run } from './world.ts'

export interface Call {
  readonly position: string
  readonly name: string
  readonly kind: 'step' | 'transaction' | 'child' | 'pivot' | 'receive'
  readonly compensateLater: boolean
  /** True if the saga is compensating or the branch was aborted, so that no new call may begin. */
  readonly closed: boolean
  /** True if a competing branch has won `s.race`. All effects of this call's branch are then compensated. */
  readonly lost: boolean
  /** The `beginOrder` of the last row that the branch passed. Used only if `recordsBegin` is off. */
  readonly after: number
}

export interface Replay {
  /** How the replay ended. `changed` means that the saga's code does not match the journal rows. */
  readonly end: 'value' | 'error' | 'waits' | 'changed'
  readonly calls: readonly Call[]
  /** Rows that the replay has produced and that must be written. */
  readonly newRows: readonly { readonly position: string; readonly row: Omit<Row, 'beginOrder'> }[]
  /** Positions at which the code sleeps or is in a plain `await`. */
  readonly waits: readonly string[]
}

export interface Environment {
  readonly rules: Rules
  readonly signals: readonly string[]
  isInFlight(position: string): boolean
}

/** Whether a call may have had an effect although no row contains its result. */
export function mayHaveEffect({ position, after, kind }: Call, run: Run, rules: Rules): boolean {
  const row = run.rows[position]
  if (kind === 'transaction') return !rules.sharesRow && run.unanswered.includes(position)
  if (rules.recordsBegin) return row?.status === 'begun'
  if (kind === 'child')
    return (
      run.crashedAt > after ||
      (row !== undefined && (row.beginOrder <= run.loaded || run.state === 'compensating' || run.cancel))
    )
  return row?.status === 'retrying' || run.crashedAt > after || run.begun.includes(position)
}

/**
 * Returns true if a transaction on the journal's store got no reply and will not be retried. To learn whether
 * it has committed, the runner must try to insert the call's row with the status `refused`. The model calls
 * this "closing" the row.
 */
export function needsClosing({ position, kind, closed }: Call, run: Run, rules: Rules): boolean {
  return (
    kind === 'transaction' &&
    rules.sharesRow &&
    run.rows[position] === undefined &&
    run.unanswered.includes(position) &&
    (closed || run.gaveUp.includes(position))
  )
}

/** Whether a call has to be compensated before the saga can end. */
export function needsCompensation(call: Call, run: Run, rules: Rules): boolean {
  const row = run.rows[call.position]
  if (
    call.kind === 'pivot' ||
    call.kind === 'receive' ||
    row?.status === 'refused' ||
    run.rows[`${call.position}!`] !== undefined
  )
    return false
  const isReversed = call.lost || run.state === 'compensating'
  if (row?.status === 'done') return isReversed
  if (row?.status === 'failed') return isReversed || rules.compensatesUnknown
  return call.closed && mayHaveEffect(call, run, rules) && (isReversed || rules.compensatesUnknown)
}

export function replay(code: Code, run: Run, environment: Environment): Replay {
  const { rules } = environment
  if (run.state === 'compensating') return walkAll(code, run, environment, true)
  const open = walkAll(code, run, environment, false)
  // A pivot that has begun is finished first, even if the saga was cancelled.
  const pivot = open.calls.find((call) => call.kind === 'pivot')
  const hasBegun =
    pivot !== undefined &&
    (run.rows[pivot.position]?.status === 'done' ||
      run.begun.includes(pivot.position) ||
      mayHaveEffect(pivot, run, rules))
  return run.cancel && !hasBegun ? walkAll(code, run, environment, true) : open
}

function walkAll(
  root: Code,
  run: Run,
  { rules, signals, isInFlight }: Environment,
  isClosed: boolean,
): Replay {
  const calls: Call[] = []
  const newRows: { position: string; row: Omit<Row, 'beginOrder'> }[] = []
  const waits: string[] = []
  let passed = 0
  type Branch = Pick<Call, 'closed' | 'lost'>

  /**
   * Returns true if the saga's code must wait until this call is compensated. The code's next step might use
   * the same resource.
   */
  const blocksCode = (call: Call): boolean =>
    rules.compensatesFirst && !call.compensateLater && needsCompensation(call, run, rules)

  function walk(code: Code, position: string, branch: Branch): Replay['end'] {
    if ('seq' in code) {
      for (const [i, part] of code.seq.entries()) {
        const end = walk(part, `${position}.${i}`, branch)
        if (end !== 'value') return end
      }
      return 'value'
    }
    if ('try' in code) {
      const end = walk(code.try, `${position}t`, branch)
      return end === 'error' ? walk(code.catch, `${position}c`, branch) : end
    }
    if ('throw' in code) return 'error'
    if ('all' in code) return branches(code.all, position, branch, false)
    if ('race' in code) return branches(code.race, position, branch, true)
    if ('await' in code || 'sleep' in code) return walkWait(code, position, branch)
    return walkCall(code, position, branch)
  }

  function walkWait(code: Code, position: string, branch: Branch): Replay['end'] {
    const row = run.rows[position]
    if (run.woke.includes(position) || (row !== undefined && row.beginOrder <= run.loaded)) return 'value'
    if ('sleep' in code && branch.closed) return 'error'
    if ('sleep' in code && row === undefined)
      newRows.push({ position, row: { name: 'sleep', status: 'sleeping' } })
    waits.push(position)
    return 'waits'
  }

  function walkCall(code: Code, position: string, branch: Branch): Replay['end'] {
    const row = run.rows[position]
    const [kind, name] = Object.entries(code)[0] as [Call['kind'], string]
    if (row !== undefined && row.name !== name) return 'changed'
    const call = {
      position,
      name,
      kind,
      compensateLater: 'compensateLater' in code,
      ...branch,
      after: passed,
    }
    calls.push(call)
    if (row !== undefined && row.status !== 'begun' && row.status !== 'retrying')
      passed = Math.max(passed, row.beginOrder)
    if (isInFlight(position) || needsClosing(call, run, rules)) return 'waits'
    if (row?.status === 'refused') return 'error'
    if (row?.status === 'done')
      return !rules.compensatesUnknown && branch.lost && needsCompensation(call, run, rules)
        ? 'waits'
        : 'value'
    if (kind === 'receive' && !branch.closed && hasArrived(name))
      newRows.push({ position, row: { name, status: 'done' } })
    if (branch.closed) return 'error'
    return row?.status === 'failed' && !blocksCode(call) ? 'error' : 'waits'
  }

  function hasArrived(signal: string): boolean {
    const isReturned = (position: string): boolean =>
      rules.returnsSignals && calls.some((call) => call.position === position && call.lost)
    const received = Object.entries(run.rows).filter(
      ([position, { name, status }]) => name === signal && status === 'done' && !isReturned(position),
    )
    return signals.filter((name) => name === signal).length > received.length
  }

  /**
   * Replays `s.race` or `s.all`. In `s.race`, the first branch that ends aborts the other branches. In
   * `s.all`, the first branch that fails aborts them.
   */
  function branches(parts: readonly Code[], position: string, outer: Branch, isRace: boolean): Replay['end'] {
    const [passedBefore, firstCall, firstWait, firstRow] = [
      passed,
      calls.length,
      waits.length,
      newRows.length,
    ]
    const walkParts = (decider: number | undefined): Replay['end'][] => {
      ;[calls.length, waits.length, newRows.length] = [firstCall, firstWait, firstRow]
      let latest = passedBefore
      const ends = parts.map((part, i) => {
        passed = passedBefore
        const isOpen = decider === undefined || i === decider
        const end = walk(
          part,
          `${position}/${i}`,
          isOpen ? outer : { closed: true, lost: outer.lost || isRace },
        )
        latest = Math.max(latest, passed)
        return end
      })
      passed = latest
      return ends
    }
    const recorded = run.rows[position]?.branch
    let decider = rules.recordsBranch ? recorded : undefined
    let ends = walkParts(decider)
    const first = ends.findIndex((end) => (isRace ? end !== 'waits' : end === 'error'))
    if (decider === undefined && !outer.closed && first >= 0) {
      decider = recorded ?? first
      ends = walkParts(decider)
      if (recorded === undefined && (isRace || rules.recordsBranch)) recordDecision(position, isRace, decider)
    }
    if (ends.includes('changed')) return 'changed'
    if (ends.includes('waits')) return 'waits'
    if (!outer.closed && calls.slice(firstCall).some((call) => call.closed && blocksCode(call)))
      return 'waits'
    return endOfBranches(ends, isRace, decider ?? recorded)
  }

  function recordDecision(position: string, isRace: boolean, branch: number): void {
    newRows.push({ position, row: { name: isRace ? 'race' : 'all', status: 'decided', branch } })
  }

  function endOfBranches(
    ends: readonly Replay['end'][],
    isRace: boolean,
    winner: number | undefined,
  ): Replay['end'] {
    if (isRace) return winner === undefined ? 'error' : (ends[winner] as Replay['end'])
    return ends.includes('error') ? 'error' : 'value'
  }

  const end = walk(root, '', { closed: isClosed, lost: false })
  return { end, calls, newRows, waits }
}
