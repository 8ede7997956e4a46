import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { ActionBatch, ActionName, ActionPlan, ItemResult, Totals } from '../../../admin/model.ts'
import { type ApiFailure, call } from '../api.ts'
import { amount, capitalized } from '../format.ts'
import { Badge, type Tone } from '../parts/basics.tsx'
import { refresh } from '../use-read.ts'
import { ACTION_WORDS } from './words.ts'

const RESULTS_MAX = 1_000
const TONES: Record<ItemResult['outcome'], Tone> = {
  done: 'good',
  skipped: 'plain',
  failed: 'bad',
  unknown: 'warn',
}
const EMPTY_BATCH: ActionBatch = {
  results: [],
  totals: { done: 0, skipped: 0, failed: 0, unknown: 0 },
  isDone: false,
}

/** Runs the batches of a plan. The current batch finishes even if the operator stops the action. */
export function ActionProgress({ plan, onClose }: { plan: ActionPlan; onClose: () => void }) {
  const [{ results, totals, isDone }, setBatch] = useState(EMPTY_BATCH)
  const [isRunning, setRunning] = useState(true)
  const [failure, setFailure] = useState<ApiFailure | undefined>(undefined)
  const shouldStop = useRef(false)
  const button = useRef<HTMLButtonElement>(null)

  async function run(): Promise<void> {
    shouldStop.current = false
    setRunning(true)
    while (!shouldStop.current) {
      const result = await call<ActionBatch>({ do: 'act' }, { id: plan.id, action: plan.action })
      setFailure(result.failure)
      if (result.failure) break
      setBatch((last) => ({
        ...result.value,
        results: problemsFirst([...last.results, ...result.value.results]),
      }))
      if (result.value.isDone) break
    }
    setRunning(false)
    refresh()
  }
  function stop(): void {
    shouldStop.current = true
  }
  useLayoutEffect(() => {
    run()
    return stop
  }, [])
  useEffect(() => button.current?.focus(), [isRunning])

  const handled = Object.values(totals).reduce((sum, count) => sum + count)
  const ending = isDone ? 'Finished' : 'Stopped'
  return (
    <>
      <progress
        aria-label="Progress"
        value={isDone ? 1 : handled / (plan.count.value + (plan.count.isCapped ? handled : 0))}
      />
      <p role="status">
        <b>{isRunning ? 'Working' : ending}:</b> {amount(handled)} of {amount(plan.count)}{' '}
        <Outcomes action={plan.action} totals={totals} />
      </p>
      {failure && (
        <p class="notice bad" role="alert">
          {capitalized(failure.message)}. The last batch may have taken effect: check the audit log.
        </p>
      )}
      <Results action={plan.action} results={results} totals={totals} />
      <footer>
        {!isRunning && !isDone && (
          <button type="button" onClick={run}>
            Continue
          </button>
        )}
        <button type="button" ref={button} onClick={isRunning ? stop : onClose}>
          {isRunning ? 'Stop' : 'Close'}
        </button>
      </footer>
    </>
  )
}

function problemsFirst(results: ItemResult[]): ItemResult[] {
  return results
    .sort((a, b) => Number(a.outcome === 'done') - Number(b.outcome === 'done'))
    .slice(0, RESULTS_MAX)
}

/** A retry that was only requested may fail again, so it is not shown as a success. */
function Outcome({
  action,
  outcome,
  count,
}: {
  action: string
  outcome: ItemResult['outcome']
  count?: number
}) {
  const isRequested = outcome === 'done' && ACTION_WORDS[action as ActionName]?.isRequest
  const word = isRequested ? 'requested' : outcome
  return (
    <Badge tone={isRequested ? 'busy' : TONES[outcome]}>
      {count === undefined ? word : `${amount(count)} ${word}`}
    </Badge>
  )
}

export function Outcomes({ action, totals }: { action: string; totals: Totals }) {
  const outcomes = (Object.keys(TONES) as ItemResult['outcome'][]).filter((outcome) => totals[outcome] > 0)
  return (
    <>
      {outcomes.map((outcome) => (
        <Outcome key={outcome} action={action} outcome={outcome} count={totals[outcome]} />
      ))}
    </>
  )
}

export function Results({
  action,
  results,
  totals,
}: Pick<ActionBatch, 'results' | 'totals'> & { action: string }) {
  const omitted = Object.values(totals).reduce((sum, count) => sum + count) - results.length
  return (
    <ul class="results">
      {results.map(({ id, label = id, outcome, reason }) => (
        <li key={id}>
          <Outcome action={action} outcome={outcome} /> <code title={id}>{label}</code> {reason}
        </li>
      ))}
      {omitted > 0 && <li>{amount(omitted)} more are not listed.</li>}
    </ul>
  )
}
