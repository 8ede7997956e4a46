import type pg from 'pg'
import { PIPELINED_CONTROL } from '../../src/store/sql/pipelined-control.ts'

export interface Alteration {
  /** Matches the SQL text to replace. */
  readonly find: RegExp
  /** The replacement, in the syntax of `String.replace`. */
  readonly put: string
}

/** Rewrites SQL on its way to the server, so that a test can inject a bug without changing the library. */
export class AlteredPool {
  /** Pass this pool to `postgres()`, and the original pool to the race explorer. */
  readonly pool: pg.Pool
  #alteration: Alteration | undefined
  #count = 0

  constructor(pool: pg.Pool) {
    // Reuse one proxy per connection, because the store recognizes connections by object identity.
    const clients = new WeakMap<pg.PoolClient, pg.PoolClient>()
    this.pool = withMethod(pool, 'connect', async () => {
      const client = await pool.connect()
      const altering = clients.get(client) ?? this.#altering(client)
      clients.set(client, altering)
      return altering
    })
  }

  use(alteration: Alteration): void {
    this.#alteration = alteration
    this.#count = 0
  }

  /** The number of statements that were rewritten since the last call to `use`. */
  get count(): number {
    return this.#count
  }

  #altering(client: pg.PoolClient): pg.PoolClient {
    return withMethod(client, 'query', (of, given, ...rest) => {
      if (typeof given === 'object')
        for (const sent of [...(given[PIPELINED_CONTROL]?.ahead ?? []), given]) this.#alter(sent)
      return of.query(given, ...rest)
    })
  }

  #alter(sent: { text: string; name?: string | undefined }): void {
    const { find, put } = this.#alteration ?? { find: /(?!)/, put: '' }
    const text = sent.text.replace(find, put)
    if (text === sent.text) return
    this.#count += 1
    sent.text = text
    // pg rejects a prepared statement name that is reused with different SQL.
    sent.name = undefined
  }
}

// biome-ignore lint/suspicious/noExplicitAny: pg overloads its methods over callbacks, configs and submittables
type Any = any

/** Returns a proxy of `target` with one method replaced. */
function withMethod<T extends object>(
  target: T,
  name: keyof T,
  method: (target: Any, ...given: Any[]) => unknown,
): T {
  return new Proxy(target, {
    get(of, property) {
      if (property === name) return (...given: Any[]) => method(of, ...given)
      const value = Reflect.get(of, property, of)
      return typeof value === 'function' && property !== 'Client' ? value.bind(of) : value
    },
  })
}
