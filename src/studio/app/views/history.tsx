import { printAge } from '../../../core/text/print-age.ts'
import { amount } from '../format.ts'
import { Panel } from '../parts/basics.tsx'
import { COUNT_SCALE, DURATION_SCALE, Plot } from '../parts/plot.tsx'
import { Empty } from '../parts/states.tsx'
import { useRead } from '../use-read.ts'

const COUNTS = { scale: COUNT_SCALE, format: amount }

/** Plots the history of one kind, or of all work. */
export function HistoryPanel({ id }: { id?: string }) {
  const history = useRead('history', { id }, 30_000).value
  if (!history) return null
  const isEmpty = history.minutes.every(({ atMs: _, ...figures }) => !Object.values(figures).some(Boolean))
  return (
    <Panel title="History" hint="Per minute, for up to 24 hours">
      {isEmpty ? (
        <Empty title="Nothing yet">Workers record their work at the end of each minute.</Empty>
      ) : (
        <div class="plots">
          <Plot title="Backlog" history={history} read={({ backlog }) => backlog} tone="warn" {...COUNTS} />
          <Plot
            title="Lag"
            history={history}
            read={({ lagMs }) => lagMs}
            tone="warn"
            scale={DURATION_SCALE}
            format={printAge}
          />
          <Plot title="Handled" history={history} read={({ handled }) => handled} tone="busy" {...COUNTS} />
          <Plot
            title="Failed attempts"
            history={history}
            read={({ retried, failed }) => retried + failed}
            tone="bad"
            {...COUNTS}
          />
        </div>
      )}
    </Panel>
  )
}
