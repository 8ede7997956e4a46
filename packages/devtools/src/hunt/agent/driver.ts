/**
 * Patches `pg` when the application creates its first client or pool. This works even if `pg` is bundled or
 * installed more than once.
 */
import { AsyncResource } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import { type DatabaseAddress, databaseName } from '../model.ts'
import { type Agent, type Any, wrap } from './agent.ts'
import { exempt } from './outside-services.ts'

interface DriverHooks {
  /** Runs before a client connects, after the `holdfast` process has checked the client's database. */
  connecting?(client: Any): unknown
  checkout?(): void
  query(client: Any, args: Any[], send: () => unknown): unknown
}

export class Driver {
  /** The open clients. */
  readonly clients = new Set<Any>()
  /** The newest client of each allowed database, in order of connection time (oldest first). */
  readonly databases = new Map<string, Any>()
  readonly pools: Any[] = []
  readonly #agent: Agent
  readonly #hooks: DriverHooks
  readonly #patched = new WeakSet<object>()

  constructor(agent: Agent, hooks: DriverHooks) {
    this.#agent = agent
    this.#hooks = hooks
    wrap(EventEmitter, 'init', (init, self, args) => {
      if ('_pulseQueryQueue' in self) this.#patchClient(this.#unpatched(self, '_pulseQueryQueue'))
      else if ('_pulseQueue' in self && 'newClient' in self) {
        this.pools.push(self)
        this.#patchPool(this.#unpatched(self, '_pulseQueue'))
      }
      return init(...args)
    })
  }

  /**
   * Asks the `holdfast` process whether the client's database may be used. Resolves with false if the
   * database does not exist. Never resolves if the database is refused.
   */
  async admit(client: Any): Promise<boolean> {
    const name = databaseName(client)
    const { channel, folders } = this.#agent
    const exists =
      this.databases.delete(name) ||
      (await channel.call<boolean>('admit', { address: await databaseAddressOf(client), folders }))
    if (exists) this.databases.set(name, client)
    return exists
  }

  #unpatched(instance: object, method: string): object | undefined {
    let prototype = instance
    while (!Object.hasOwn(prototype, method)) prototype = Object.getPrototypeOf(prototype)
    if (this.#patched.has(prototype)) return undefined
    this.#patched.add(prototype)
    return prototype
  }

  #patchClient(prototype: object | undefined): void {
    if (prototype === undefined) return
    wrap(prototype, 'connect', (connect, client, [callback]) => {
      exempt(client.connection.stream)
      this.clients.add(client)
      client.once('end', () => this.clients.delete(client))
      const admitted = this.admit(client).then(() => this.#hooks.connecting?.(client))
      if (callback === undefined) return admitted.then(() => connect())
      admitted.then(() => connect(callback), callback)
      return undefined
    })
    wrap(prototype, 'query', (query, client, args) =>
      this.#hooks.query(client, args, () => query(...this.#bound(args))),
    )
  }

  #patchPool(prototype: object | undefined): void {
    if (prototype === undefined) return
    wrap(prototype, 'connect', (connect, _, args) => {
      this.#hooks.checkout?.()
      return connect(...this.#bound(args))
    })
  }

  /**
   * Binds callbacks to the caller's async context. Otherwise they would run in the context of the request
   * that opened the connection.
   */
  #bound(args: Any[]): Any[] {
    return args.map((one) => (typeof one === 'function' ? AsyncResource.bind(one) : one))
  }
}

export async function databaseAddressOf({
  host,
  port,
  database,
  user,
  password,
  ssl,
}: Any): Promise<DatabaseAddress> {
  const { ca, cert, key, rejectUnauthorized, servername } = ssl || {}
  return {
    host,
    port,
    database,
    user,
    password: typeof password === 'function' ? await password() : password,
    ssl: Boolean(ssl) && { ca, cert, key, servername, rejectUnauthorized: rejectUnauthorized !== false },
  }
}
