/**
 * Models the first attempt of a job, which has no row in the journal and runs before the retry loop
 * (job/first-attempt.ts). claims.ts has shown that only the latest claim can write, so one run is enough.
 */
import type { Model, Move } from './explore.ts'

export interface FirstAttemptRules {
  /** A statement that takes a held job from its runner adds the call's row. */
  readonly releaseAddsRow: boolean
  /** A stop parks the job only before the attempt, or after its outcome is recorded. */
  readonly stopAwaitsOutcome: boolean
  /** The write that completes the job is rejected if a cancellation has committed. */
  readonly endChecksCancellation: boolean
  /** If that write is rejected, the run writes the call's row, which it had omitted. */
  readonly refusedEndAddsRow: boolean
}

export interface FirstAttemptFaults {
  crash: number
  stop: number
  cancel: number
  /** An attempt throws, possibly after its effect. */
  failure: number
}

interface Run {
  step: 'claimed' | 'attempting' | 'succeeded' | 'failed'
  isYielding: boolean
  knowsCancellation: boolean
}

interface World {
  job: 'due' | 'held' | 'completed' | 'cancelled'
  call: 'none' | 'unknown' | 'done'
  isCancelRequested: boolean
  run: Run | null
  attempts: number
  /** Each crash during or after an attempt, and each failure, allows one more attempt. */
  attemptsAllowed: number
  readonly faultsLeft: FirstAttemptFaults
}

type Add = (label: string, change: (w: World, run: Run) => unknown, fault?: keyof FirstAttemptFaults) => void

export function firstAttemptModel(
  rules: FirstAttemptRules,
  faults: Partial<FirstAttemptFaults>,
): Model<World> {
  function complete(w: World): void {
    const isRefused = w.isCancelRequested && rules.endChecksCancellation
    if (isRefused && rules.refusedEndAddsRow) w.call = 'done'
    leave(w, isRefused ? 'due' : 'completed')
  }

  function addRunMoves(run: Run, call: World['call'], add: Add): void {
    const { step, isYielding, knowsCancellation } = run
    if (isYielding && (step === 'claimed' || !rules.stopAwaitsOutcome))
      add('the run parks', (w) => leave(w, 'due'))
    if (step === 'claimed' && knowsCancellation)
      add('the job ends as cancelled', (w) => leave(w, 'cancelled'))
    else if (step === 'claimed' && call === 'done') add('the replay completes the job', complete)
    else if (step === 'claimed' && !isYielding) add('an attempt begins', begin)
    if (step === 'attempting') {
      add('the attempt succeeds', (_, next) => Object.assign(next, { step: 'succeeded' }))
      add('the attempt fails', fail, 'failure')
    }
    if (step === 'succeeded' && !knowsCancellation) add('the run completes the job', complete)
    else if (step === 'succeeded' || step === 'failed')
      add('the retry loop records the outcome', recordOutcome)
  }

  function addFaults({ job, run, isCancelRequested }: World, add: Add): void {
    if (job === 'due' || job === 'held')
      add('a cancellation commits', (w) => Object.assign(w, { isCancelRequested: true }), 'cancel')
    if (run === null) return
    add('the process crashes', crash, 'crash')
    add('the worker begins to stop', (_, next) => Object.assign(next, { isYielding: true }), 'stop')
    if (isCancelRequested && !run.knowsCancellation)
      add('the run receives the cancellation', (_, next) => Object.assign(next, { knowsCancellation: true }))
  }

  function release(w: World): void {
    if (w.call === 'none' && rules.releaseAddsRow) w.call = 'unknown'
    w.job = 'due'
  }

  return {
    initial: {
      job: 'due',
      call: 'none',
      isCancelRequested: false,
      run: null,
      attempts: 0,
      attemptsAllowed: 1,
      faultsLeft: { crash: 0, stop: 0, cancel: 0, failure: 0, ...faults },
    },
    next(now) {
      const moves: Move<World>[] = []
      const add: Add = (label, change, fault) => {
        if (fault !== undefined && now.faultsLeft[fault] === 0) return
        const state = structuredClone(now)
        if (fault !== undefined) state.faultsLeft[fault] -= 1
        change(state, state.run as Run)
        moves.push({ label, state, isFault: fault !== undefined })
      }
      if (now.run !== null) addRunMoves(now.run, now.call, add)
      else if (now.job === 'due') add('a runner claims the job', claim)
      else if (now.job === 'held') add('a sweep releases the job', release)
      addFaults(now, add)
      return moves
    },
    problem({ job, call, isCancelRequested, attempts, attemptsAllowed }) {
      if (attempts > attemptsAllowed) return 'the job runs again without a crash or a failure'
      if (job === 'completed' && isCancelRequested) return 'a cancelled job completes'
      return job === 'cancelled' && attempts > 0 && call === 'none'
        ? 'an attempt leaves no record'
        : undefined
    },
    problemAtEnd: ({ job }) => (job === 'due' || job === 'held' ? 'the job is forgotten' : undefined),
  }
}

function claim(w: World): void {
  w.job = 'held'
  w.run = { step: 'claimed', isYielding: false, knowsCancellation: w.isCancelRequested }
}

function begin(w: World, run: Run): void {
  w.attempts += 1
  run.step = 'attempting'
}

function fail(w: World, run: Run): void {
  w.attemptsAllowed += 1
  run.step = 'failed'
}

function recordOutcome(w: World, run: Run): void {
  w.call = run.step === 'succeeded' ? 'done' : 'unknown'
  run.step = 'claimed'
}

function crash(w: World, { step }: Run): void {
  if (step === 'attempting' || step === 'succeeded') w.attemptsAllowed += 1
  w.run = null
}

function leave(w: World, job: World['job']): void {
  w.job = job
  w.run = null
}
