/**
 * Moves a store of `citusStores` to another worker, together with its shards.
 *
 * 1. Citus moves the shards, and also an anchor (see citus-sql.ts) if the target has none. Meanwhile, the
 *    store keeps working by using two-phase commit.
 * 2. A row in `holdfast_citus.moves` records both workers.
 * 3. The store is sealed, and copied. The copy includes the seal.
 * 4. One statement on the coordinator *switches* the store to the target. Processes poll for that.
 * 5. `settle` unseals the store that the coordinator names, drops the other one, and deletes the row.
 *
 * Invariant: only the store that the coordinator names is ever unsealed, and the switch happens only while both are
 * sealed. So at most one accepts work, and it has all commits.
 *
 * A shard is never moved to the worker on which its store is accepting work. A statement there that is
 * blocked by the move has already taken its snapshot, so it would not see the copied rows. This is why
 * cancelling a move does not move the shards back.
 *
 * Every run begins with `settle` too. That finishes a move that was killed after its switch, and undoes one that was
 * killed before. An earlier copy is never reused, because the original may have accepted work since.
 *
 * A session lock on the coordinator prevents concurrent moves. The switch and Citus's moves use the same
 * session, so a move that has lost its lock cannot switch, and a new one waits for the shard that a killed
 * one was moving.
 */

import { silentLog } from '../../core/diagnostics/log.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { Rejection } from '../../core/errors/rejection.ts'
import { plural } from '../../core/text/plural.ts'
import { systemClock } from '../../core/time/clock.ts'
import {
  type Address,
  type CitusShard,
  type CitusStore,
  type CitusWorker,
  type Cluster,
  clusterSql,
  printAddress,
  switchSql,
  urlOf,
} from '../../shards/citus-catalog.ts'
import { FOLLOW_INTERVAL_MS } from '../../shards/store-set.ts'
import { dropSealed, isCopyComplete, readSeal, seal, unseal } from '../../store/migrations/seal.ts'
import { literal, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import { untilVisible } from '../../store/transaction/citus-visibility.ts'
import { requireSchema } from '../../store/transaction/schema-check.ts'
import { checkCopy, copySchema } from './copy-schema.ts'

export const TRANSFER_MODES = ['auto', 'force_logical', 'block_writes'] as const

export interface MoveRequest {
  readonly name: string
  /** The target as `HOST:PORT`. */
  readonly to: string
  readonly transferMode: (typeof TRANSFER_MODES)[number]
  readonly coordinatorUrl: string
  /** The environment for pg_dump and pg_restore. */
  readonly env: NodeJS.ProcessEnv
  /** Runs a statement in the one session on the coordinator. */
  query<Row>(text: string): Promise<Row[]>
  /** Returns the store's schema on a worker. */
  storeAt(address: Address): Promise<Store>
  /** Reports that a step has begun. `detail` returns a description of its progress. */
  progress(step: string, detail?: () => string): void
}

interface Step {
  readonly does: string
  run(): Promise<unknown>
}

interface Plan {
  readonly store: CitusStore
  readonly target: CitusWorker
  readonly cluster: Cluster
}

const LOCK = 7165063410257824n
/**
 * The delay before the old copy is dropped, which gives running processes time to see the switch. A slower
 * process then gets errors about the missing schema instead of the seal.
 */
const DROP_DELAY_MS = 3 * FOLLOW_INTERVAL_MS
/** Citus's recovery runs once a minute by default. */
const RECOVERY_TIMEOUT_MS = 90_000

export class StoreMove {
  /** Problems that remain although the move has succeeded. */
  readonly warnings: string[] = []
  /** Facts for the operator that do not make the command fail. */
  readonly notes: string[] = []
  readonly #request: MoveRequest

  constructor(request: MoveRequest) {
    this.#request = request
  }

  /** Returns what `run` would do. @throws Rejection if the move is rejected */
  async preview(): Promise<string[]> {
    const plan = await this.#plan()
    const { move } = plan.store
    const unfinished = move ? [`${move.isSwitched ? 'finish' : 'undo'} the interrupted move`] : []
    return [...unfinished, ...(await this.#steps(plan)).map(({ does }) => does)]
  }

  /** Returns the steps that it has run. */
  async run(): Promise<string[]> {
    const { query, progress } = this.#request
    const [lock] = await query<{ is_taken: boolean }>(`select pg_try_advisory_lock(${LOCK}) as is_taken`)
    if (!lock?.is_taken) {
      progress('wait for another move')
      await query(`select pg_advisory_lock(${LOCK})`)
    }
    const done: string[] = []
    if ((await this.#plan()).store.move) {
      done.push('clean up after the interrupted move')
      progress(done[0] as string)
      await this.#settle()
    }
    for (const { does, run } of await this.#steps(await this.#plan())) {
      progress(does)
      try {
        await run()
      } catch (error) {
        // A failed copy must not leave the store sealed.
        await this.#settle().catch(() =>
          this.warnings.push('the store may be sealed until you repeat the command'),
        )
        throw error
      }
      done.push(does)
    }
    return done
  }

  async #plan(): Promise<Plan> {
    const { name, to, query } = this.#request
    if ((await query("select where to_regclass('holdfast_citus.moves') is not null")).length === 0)
      throw new Rejection('this is not the coordinator of a cluster that citusStores has migrated')
    const [row] = await query<{ cluster: string }>(clusterSql(name))
    const cluster: Cluster = JSON.parse(row?.cluster as string)
    const store = cluster.stores.find((one) => one.name === name)
    if (store === undefined) throw new Rejection(`the cluster has no store "${name}"`)
    // The store's current node is always allowed, because moving there is how an operator abandons an
    // interrupted move.
    const allowed = cluster.workers.filter((one) => one.takesShards || one.group === store.group)
    const target = allowed.find((one) => printAddress(one) === to)
    if (target === undefined)
      throw new Rejection(`--to must be a worker that takes shards: ${allowed.map(printAddress).join(', ')}`)
    return { store, target, cluster }
  }

  async #steps(plan: Plan): Promise<Step[]> {
    const { store, target, cluster } = plan
    const isThere = ({ group }: CitusShard) => group === target.group
    const remote = store.shards.filter((shard) => !isThere(shard))
    const isOpenThere = store.group === target.group
    const shards = isOpenThere ? [] : remote
    if (isOpenThere && remote.length > 0)
      this.notes.push(
        `left ${plural(remote.length, 'shard')} on another node; for local work, move the store to another worker`,
      )
    const anchor = cluster.anchors.some(isThere) ? undefined : spareAnchor(cluster)
    return [
      ...(anchor
        ? [this.#shardStep(plan, anchor, 'move an anchor, so that work can commit on one node')]
        : []),
      ...shards.map((shard, i) =>
        this.#shardStep(
          plan,
          shard,
          `move shard ${i + 1} of ${shards.length} (${shard.id}), with its colocated shards`,
        ),
      ),
      ...(isOpenThere ? [] : await this.#storeSteps(plan)),
    ]
  }

  #shardStep({ cluster, target }: Plan, { id, group }: CitusShard, does: string): Step {
    const { query, transferMode } = this.#request
    const from = cluster.workers.find((one) => one.group === group)?.node
    const run = () =>
      query(`select citus_move_shard_placement(${id}, ${from}, ${target.node}, '${transferMode}')`)
    return { does, run }
  }

  async #storeSteps({ store, target, cluster }: Plan): Promise<Step[]> {
    const { name, query, storeAt, progress, coordinatorUrl, env } = this.#request
    const from = printAddress(store.address)
    const to = printAddress(target)
    const switchStep = { does: `switch the store to ${to}`, run: () => query(switchSql(name, target)) }
    const original = await storeAt(store.address)
    const size = await readSize(original)
    if (size === undefined) throw new Rejection(`the store "${name}" is not on ${from}`)
    // Nothing needs to be copied if the address is the same. This happens if the store's worker has left the
    // cluster and rejoined it under a new group id.
    if (from === to) return [switchStep]
    if (store.move === null) await refuseObstacles(original, await storeAt(target), to)
    const copy = {
      schema: name,
      fromUrl: urlOf(coordinatorUrl, store.address),
      toUrl: urlOf(coordinatorUrl, target),
      env,
    }
    await checkCopy(copy)
    const copying = `copy the store (${size}) from ${from}`
    return [
      {
        does: 'seal the store; work for its keys waits from now on',
        async run() {
          await query(`insert into holdfast_citus.moves values (${literal(name)},
            ${literal(store.address.host)}, ${store.address.port}, ${literal(target.host)}, ${target.port})`)
          await seal(original)
          if (!cluster.workers.some(({ group }) => group === store.group)) return
          // Wait for prepared transactions to finish before copying, because the target could not tell that
          // the copied work depends on them.
          await requireSchema(original)
          await untilVisible(original, AbortSignal.timeout(RECOVERY_TIMEOUT_MS), silentLog)?.catch(() => {
            throw new Error(
              `a transaction of ${from} may still be prepared on another node: check that all nodes are up`,
            )
          })
        },
      },
      {
        does: copying,
        async run() {
          let bytes = 0
          progress(copying, () => `${Math.round(bytes / 2 ** 20)} MB sent`)
          await copySchema(copy, (more) => {
            bytes += more
          })
          if (!(await isCopyComplete(await storeAt(target))) || !(await readSeal(original)))
            throw new Error('the seal was removed during the copy')
        },
      },
      switchStep,
      { does: 'unseal the copy, and drop the original', run: () => this.#settle() },
    ]
  }

  async #settle(): Promise<void> {
    const { name, query, storeAt } = this.#request
    const { move, address } = (await this.#plan()).store
    if (move === null) return
    const otherAddress = move.isSwitched ? move.from : move.to
    const current = await storeAt(address)
    const other = await storeAt(otherAddress)
    const here = await stateOf(current)
    const there = await stateOf(other).catch(unlessUnreachable)
    const places = `${printAddress(address)} and ${printAddress(otherAddress)}`
    if (here === 'missing' || there === 'open')
      throw new Error(`the stores on ${places} were changed by hand: leave one of them, sealed, on the first`)
    if (here === 'sealed') await unseal(current)
    if (there === 'sealed') {
      if (move.isSwitched) await systemClock.sleep(DROP_DELAY_MS)
      await dropSealed(other)
    }
    if (there === undefined)
      this.warnings.push(
        `${printAddress(otherAddress)} is unreachable: if it returns, drop its schema "${name}"`,
      )
    await query(`delete from holdfast_citus.moves where store = ${literal(name)}`)
  }
}

/** Returns an anchor shard (see citus-sql.ts) from the Citus worker that has the most of them. */
function spareAnchor({ anchors }: Cluster): CitusShard | undefined {
  const beside = ({ group }: CitusShard) => anchors.filter((other) => other.group === group).length
  return anchors.toSorted((a, b) => beside(b) - beside(a)).find((anchor) => beside(anchor) > 1)
}

async function refuseObstacles(original: Store, target: Store, to: string): Promise<void> {
  const name = original.schema
  if (await readSeal(original)) throw new Rejection(`the store "${name}" was sealed by hand: unseal it first`)
  if ((await stateOf(target)) !== 'missing')
    throw new Rejection(`${to} already has a schema "${name}": if it is left from an earlier move, drop it`)
  const foreign = await original.read<{ name: string }>(sql`
    select relname::text as name
    from pg_class
    join pg_namespace n on n.oid = relnamespace
    where nspname = ${name ?? ''}
      and relkind in ('r', 'p')
      and not starts_with(relname, ${original.tableName('')})`)
  if (foreign.length > 0)
    throw new Rejection(
      `the seal cannot protect your table "${foreign[0]?.name}": move it out of the schema "${name}"`,
    )
}

async function stateOf(store: Store): Promise<'missing' | 'sealed' | 'open'> {
  if (await readSeal(store)) return 'sealed'
  const rows = await store.read(sql`select 1 from pg_namespace where nspname = ${store.schema ?? ''}`)
  // Read the seal again, because pg_restore may have committed the copy since the first read.
  return rows.length === 0 ? 'missing' : (await readSeal(store)) ? 'sealed' : 'open'
}

function unlessUnreachable(error: unknown): undefined {
  if (!isHoldfastError(error, 'STORE_UNAVAILABLE')) throw error
}

/** Returns undefined if the schema has no tables. */
async function readSize(store: Store): Promise<string | undefined> {
  const [row] = await store.read<{ size: string | null }>(sql`
    select pg_size_pretty(sum(pg_total_relation_size(c.oid))) as size
    from pg_class c
    join pg_namespace n on n.oid = relnamespace
    where nspname = ${store.schema ?? ''}
      and relkind = 'r'`)
  return row?.size ?? undefined
}
