import { type Broker, type OwnTransaction, sql } from 'holdfast'
import type { Hf } from '../shared/open-holdfast.ts'
import type { SiteDump } from './audit.ts'
import type { Entry, Operation, Reading, SiteName } from './operations.ts'

/** The response to a successful operation. */
export interface OperationResult {
  readonly confirmed: boolean
  /** An upper bound on how far the site lags behind its peers, or null if the lag is unknown. */
  readonly staleMs: number | null
}

/** The interface that both the naive site and the Holdfast site implement. */
export interface LocalSite {
  operate(operation: Operation): Promise<OperationResult>
  readings(): Promise<readonly Reading[]>
  /** Returns the versions that appear in the conflict log. */
  inConflicts(): Promise<readonly string[]>
  /** Handles a request from a peer that pulls missed changes. */
  answer(question: unknown): Promise<object>
  stop(): Promise<void>
}

export interface SiteParts {
  readonly site: SiteName
  readonly hf: Hf
  readonly broker: Broker
  /** Sends a request to a peer. Rejects if either site is disconnected, or if the peer is down. */
  ask(peer: SiteName, question: unknown): Promise<unknown>
}

export const ENTRY_TABLE =
  'create table if not exists demo_entry (id text primary key, collection text not null, key text not null, kind text not null, ' +
  'wrote text not null, saw text not null)'

/** Logs an operation for the audit. `tx` must be the transaction that performs the operation. */
export async function logOperation(
  tx: OwnTransaction,
  { id, collection, key, kind }: Operation,
  { wrote, saw }: Pick<Entry, 'wrote' | 'saw'>,
): Promise<void> {
  await tx.execute(
    sql`insert into demo_entry (id, collection, key, kind, wrote, saw)
      values (${id}, ${collection}, ${key}, ${kind}, ${wrote}, ${JSON.stringify(saw)})`,
  )
}

export async function dump(site: SiteName, hf: Hf, local: LocalSite): Promise<SiteDump> {
  const rows = await hf.transaction((tx) => tx.query('select * from demo_entry'), { readOnly: true })
  return {
    site,
    readings: await local.readings(),
    entries: rows.map((row) => ({ ...row, site, saw: JSON.parse(String(row.saw)) }) as Entry),
    inConflicts: await local.inConflicts(),
  }
}
