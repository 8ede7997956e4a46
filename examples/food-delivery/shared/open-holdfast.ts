import { type Holdfast, type HoldfastOptions, holdfast, type OwnTransaction } from 'holdfast'
import type { DatabaseAddress } from './database.ts'
import { prepareTables } from './prepare.ts'

/** The demo has no database library, so `tx` is Holdfast's own transaction. */
export type Hf = Holdfast<OwnTransaction>

/** Connects to a database, and creates Holdfast's tables in it. */
export async function openHoldfast(address: DatabaseAddress, options: HoldfastOptions = {}): Promise<Hf> {
  const hf =
    address.kind === 'postgres'
      ? holdfast(address.url, { ...options, maxConnections: 12 })
      : // With `normal`, commits survive a killed process. Only a power failure could lose them.
        holdfast(`sqlite:${address.path}`, { ...options, synchronous: 'normal' })
  await prepareTables(hf)
  return hf
}
