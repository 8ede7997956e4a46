/**
 * Rejects writes from other clients during a search. Otherwise, restoring the rows would revert writes that
 * the database has already acknowledged.
 *
 * The guard adds a trigger to each table. Checking for writes afterwards would be too late, because the rows
 * are restored after each run. Checking for other sessions would miss short connections, and would also
 * reject harmless readers.
 *
 * The trigger function is temporary, so PostgreSQL drops it and its triggers when the guard's session ends,
 * even after kill -9. A leftover trigger is harmless: it rejects writes only while the guard holds its
 * advisory lock.
 */
import type { EventEmitter } from 'node:events'
import { HoldfastError, messageOf } from 'holdfast/internal'
import type { RawClient } from '../race/postgres/intercept-pg.ts'
import { OWN_RELATIONS } from './database-state.ts'

type Client = RawClient & EventEmitter

const LOCK = `hashtextextended('holdfast hunt', 0)`
/**
 * How often the guard checks whether its connection blocks a DROP DATABASE or CREATE DATABASE. These
 * statements fail unless the guard disconnects within five seconds.
 */
const POLL_MS = 500

const OPEN = `
  set lock_timeout = 5000; set synchronous_commit = off;
  select pg_advisory_lock(${LOCK});
  create function pg_temp.holdfast_hunt() returns trigger language plpgsql as $$ begin
    if pg_try_advisory_xact_lock_shared(${LOCK}) then return null; end if;
    raise read_only_sql_transaction using message = 'holdfast hunt is searching this database and would revert this write';
  end $$`

/**
 * Adds the trigger to each table. CREATE TRIGGER waits for open transactions that have written to the table.
 * Committing after each table avoids a deadlock with those transactions.
 */
const CREATE_TRIGGERS = `
  do $$ declare target text; begin
    for target in select name from (${OWN_RELATIONS}) own where relkind <> 'S' and not exists (
      select from pg_trigger where tgrelid = own.oid and tgfoid = 'pg_temp.holdfast_hunt()'::regprocedure)
    loop
      execute format($t$create trigger holdfast_hunt_%s before insert or update or delete or truncate on %s
        when (current_setting('holdfast.hunt', true) is distinct from 'on') execute function pg_temp.holdfast_hunt()$t$,
        pg_backend_pid(), target);
      commit;
    end loop;
  end $$`

const WAITING = String.raw`
  select from pg_stat_activity
  where state = 'active' and query ~* '^\s*(drop|create)\s+database' and strpos(query, current_database()) > 0`

export class WriteGuard {
  readonly #create: () => Client
  #client: Client | undefined
  #poll: NodeJS.Timeout | undefined

  constructor(create: () => Client) {
    this.#create = create
  }

  /**
   * Starts rejecting writes from other clients. Call it again to protect new tables. The guard stops by
   * itself if the user's command drops or copies the database.
   */
  async start(): Promise<void> {
    const isOpen = this.#client !== undefined
    clearInterval(this.#poll)
    const client = this.#client ?? (await this.#connect())
    try {
      if (!isOpen) await client.query(OPEN)
      await client.query(CREATE_TRIGGERS)
    } catch (cause) {
      await this.stop()
      const reason = `could not prevent other clients from writing during the search (${messageOf(cause)}): end their transactions, and connect as the owner of the tables`
      throw new HoldfastError('HUNT_FAILED', { reason }, { cause })
    }
    this.#poll = setInterval(async () => {
      const waiting = await client.query(WAITING).catch(() => undefined)
      if (waiting?.rows.length) await this.stop()
    }, POLL_MS).unref()
  }

  async stop(): Promise<void> {
    const client = this.#client
    this.#client = undefined
    clearInterval(this.#poll)
    // Release the lock and drop the triggers explicitly. The server also does this when the session closes,
    // but it may not have finished when `end` resolves.
    await client?.query('select pg_advisory_unlock_all(); discard temp').catch(() => {})
    await client?.end().catch(() => {})
  }

  async #connect(): Promise<Client> {
    const client = this.#create()
    const stop = () => this.#client === client && this.stop()
    await client.on('error', stop).connect()
    this.#client = client
    return client
  }
}
