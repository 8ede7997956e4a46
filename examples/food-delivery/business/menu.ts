import { type OwnTransaction, sql } from 'holdfast'
import { readVersioned, updateVersioned, type Version } from 'holdfast/lock'
import * as v from 'valibot'
import type { Hf } from '../shared/open-holdfast.ts'

const MenuRow = v.object({ price_cents: v.number() })

/** Returns the price of a dish and the version of its row. Sales and price changes increment the version. */
export async function readMenu(
  hf: Hf,
  tx: OwnTransaction,
  dish: string,
): Promise<{ priceCents: number; version: Version }> {
  const menu = await readVersioned(hf, tx, 'menu', { dish }, { schema: MenuRow })
  if (menu === undefined) throw new Error(`${dish} is not on the menu`)
  return { priceCents: menu.row.price_cents, version: menu.version }
}

/** Updates the menu row if it still has `version`. Otherwise writes nothing and returns false. */
export async function tryUpdateMenu(
  hf: Hf,
  tx: OwnTransaction,
  dish: string,
  version: Version,
  changes: { readonly price_cents: number } | { readonly last_order: string },
): Promise<boolean> {
  try {
    await updateVersioned(hf, tx, 'menu', { dish }, version, changes)
    return true
  } catch (error) {
    if ((error as { code?: string }).code === 'VERSION_CONFLICT') return false
    throw error
  }
}

/** Sets and logs a new price. Retries if a concurrent sale changes the version. */
export async function changePrice(
  hf: Hf,
  tx: OwnTransaction,
  dish: string,
  priceCents: number,
): Promise<void> {
  let { version } = await readMenu(hf, tx, dish)
  while (!(await tryUpdateMenu(hf, tx, dish, version, { price_cents: priceCents }))) {
    version = (await readMenu(hf, tx, dish)).version
  }
  await tx.execute(
    sql`insert into menu_log (dish, kind, price_cents) values (${dish}, 'price', ${priceCents})`,
  )
}
