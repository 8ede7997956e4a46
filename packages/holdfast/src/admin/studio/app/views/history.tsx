import { amount, duration } from '../format.ts'
import { Panel } from '../parts/basics.tsx'
import { Plot } from '../parts/plot.tsx'
import { Empty } from '../parts/states.tsx'
import { useRead } from '../use-read.ts'

/** Plots the history of one kind, or of all work. */
export function HistoryPanel({ id }: { id?: string }) {
  const history = useRead('history', { id }, 30_000).value
  if (!history) return null
  const isEmpty = history.minutes.every(({ handled, failed, lagMs }) => !handled && !failed && !lagMs)
  return (
    <Panel title="History" hint="Per minute, for up to 24 hours">
      {isEmpty ? (
        <Empty title="Nothing yet">Workers record their work at the end of each minute.</Empty>
      ) : (
        <div class="plots">
          <Plot title="Handled" history={history} field="handled" tone="busy" format={amount} />
          <Plot title="Failures" history={history} field="failed" tone="bad" format={amount} />
          <Plot title="Lag" history={history} field="lagMs" tone="warn" format={duration} />
        </div>
      )}
    </Panel>
  )
}
