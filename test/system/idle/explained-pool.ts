import pg from 'pg'

const EXPLAIN = [
  'session_preload_libraries=auto_explain',
  ...[
    'min_duration=0',
    'analyze=on',
    'timing=off',
    'format=json',
    'level=notice',
    'nested_statements=on',
  ].map((setting) => `auto_explain.log_${setting}`),
]

interface Plan extends Record<string, unknown> {
  readonly Plans?: readonly Plan[]
}

function rowsRead(plan: Plan): number {
  const counts = ['Actual Rows', 'Rows Removed by Filter', 'Rows Removed by Index Recheck']
  const perLoop = counts.reduce((sum, name) => sum + Number(plan[name] ?? 0), 0)
  // A lookup that finds nothing is work too.
  const own = 'Relation Name' in plan ? Math.max(1, perLoop) * Number(plan['Actual Loops']) : 0
  return Math.max(own, ...(plan.Plans ?? []).map(rowsRead))
}

/**
 * Returns a pool on which PostgreSQL's auto_explain reports every plan. `statements` has, for each text, the
 * number of runs, and the most rows that one of them has read from a table.
 */
export function explainedPool(url: string) {
  const pool = new pg.Pool({
    connectionString: url,
    options: EXPLAIN.map((setting) => `-c ${setting}`).join(' '),
  })
  pool.on('error', () => {})
  const statements = new Map<string, { runs: number; rows: number }>()
  pool.on('connect', (client) =>
    client.on('notice', ({ message = '' }) => {
      if (!message.includes('"Query Text"')) return
      const { 'Query Text': text, Plan } = JSON.parse(message.slice(message.indexOf('{')))
      const { runs = 0, rows = 0 } = statements.get(text) ?? {}
      statements.set(text, { runs: runs + 1, rows: Math.max(rows, rowsRead(Plan)) })
    }),
  )
  return { pool, statements }
}
