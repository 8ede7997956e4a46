import { readUnattended } from '../../admin/queries/unattended.ts'
import { findSchemaVersion } from '../../store/transaction/schema-check.ts'
import { judgeClock, measureClock } from './clock-difference.ts'
import { type DoctorFinding, note } from './finding.ts'
import { findFutureRows } from './future-rows.ts'
import { judgeFileSeal, judgeIdentity, judgePlacement, type PlacedStore } from './judge-placement.ts'
import { judgePostgres } from './judge-postgres.ts'
import { judgeSchema } from './judge-schema.ts'
import { readPostgresFacts } from './postgres-facts.ts'
import { judgeProxy, type ProbedPool, readProxyFacts } from './proxy.ts'
import { judgeReplicaSums } from './replica-sums.ts'
import { judgeSequences } from './sequences.ts'
import { judgeSqlite, readSqliteFacts } from './sqlite-findings.ts'
import { judgeUnattended } from './unattended.ts'
import { judgeWork, readWorkFacts } from './work.ts'

/** A store with its file or its pool. The store of a database library has no pool. */
type ExaminedStore = PlacedStore &
  (
    | { readonly kind: 'sqlite'; readonly path: string }
    | { readonly kind: 'postgres'; readonly pool?: ProbedPool }
  )

/** The operator's statements about the deployment. */
export interface Plan {
  readonly leaseMs: number
  readonly poolConnections: number | undefined
}

/** Runs all checks of `holdfast doctor` on one store. Changes nothing. */
export async function examine(opened: ExaminedStore, plan: Plan): Promise<DoctorFinding[]> {
  const { store } = opened
  // Query the store before the raw pool, because the store has clearer errors for a failed connection.
  const schema = [...(await judgeSchema(store)), ...(await judgeIdentity(opened))]
  // The other checks read columns that older tables may lack.
  if ((await findSchemaVersion(store)).state === 'older') return schema
  const clock = [judgeClock(await measureClock(store)), ...(await findFutureRows(store))]
  const unattended = judgeUnattended(await readUnattended(store))
  const work = judgeWork(await readWorkFacts(store))
  const sums = await judgeReplicaSums(store)
  if (opened.kind === 'sqlite') {
    return [
      ...schema,
      ...clock,
      ...unattended,
      ...work,
      ...sums,
      ...(await judgeFileSeal(opened)),
      ...judgeSqlite(await readSqliteFacts(store, opened.path)),
    ]
  }
  const proxy =
    opened.pool === undefined
      ? note(
          'proxy',
          'a proxy cannot be detected through the database library',
          'pass --store to check for one',
        )
      : judgeProxy(await readProxyFacts(opened.pool))
  const facts = await readPostgresFacts(store)
  return [
    ...schema,
    ...clock,
    ...unattended,
    ...work,
    ...sums,
    ...(await judgePlacement(opened)),
    ...(await judgeSequences(store)),
    proxy,
    ...judgePostgres(facts, plan),
  ]
}
