import { type DoctorFinding, note, ok } from './finding.ts'

/** The methods of a `pg` pool that the probe calls. */
export interface ProbedPool {
  connect(): Promise<ProbedClient>
}

interface ProbedClient {
  readonly processID?: number | undefined
  query(text: string): Promise<{ readonly rows: readonly unknown[] }>
  release(): void
}

interface ProxyFacts {
  /** The server process id that the client received when it connected. */
  readonly announced: number | undefined
  /** The id of the server process that ran the first query. */
  readonly first: number
  /** The id of the server process that ran the second query. A pooling proxy makes it differ from `first`. */
  readonly second: number
}

/**
 * Detects a proxy with transaction pooling, such as PgBouncer. Connection A queries its server process id
 * twice. In between, connection B opens a transaction. The proxy assigns A's idle server process to B, so A's
 * second query returns a different id.
 */
export async function readProxyFacts(pool: ProbedPool): Promise<ProxyFacts> {
  const one = await pool.connect()
  try {
    const first = await backend(one)
    const other = await pool.connect()
    try {
      await other.query('begin')
      await backend(other)
      const second = await backend(one)
      await other.query('rollback')
      return { announced: one.processID, first, second }
    } finally {
      other.release()
    }
  } finally {
    one.release()
  }
}

export function judgeProxy({ announced, first, second }: ProxyFacts): DoctorFinding {
  if (first !== second) {
    return note(
      'proxy',
      'the connection goes through a proxy with transaction pooling',
      'workers poll for messages, because LISTEN does not work; set timeouts on the role rather than on the connection',
    )
  }
  if (announced !== undefined && announced !== first) {
    return note(
      'proxy',
      'the connection goes through a proxy; transaction pooling was not detected',
      'Holdfast prepares no statements behind a proxy; if yours keeps them, holdfast(db, { prepare: true }) is faster',
    )
  }
  return ok('proxy', 'the connection goes straight to the server')
}

async function backend(client: ProbedClient): Promise<number> {
  const { rows } = await client.query('select pg_backend_pid() as pid')
  return (rows[0] as { pid: number }).pid
}
