import { sql } from 'holdfast'
import { changePrice } from '../business/menu.ts'
import type { Routes } from '../shared/http.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/** The routes with which customers read the menu and the restaurant's manager changes prices. */
export function menuRoutes(hf: Hf): Routes {
  return {
    async 'GET /menu'() {
      const rows = await hf.transaction((tx) => tx.query(sql`select * from menu`), { readOnly: true })
      const menu = rows.map((row) => ({
        dish: row.dish,
        priceCents: row.price_cents,
        version: Number(row.version),
      }))
      return { status: 200, body: menu }
    },

    async 'PUT /menu/:name'({ name: dish, body }) {
      const { priceCents } = body as { priceCents: number }
      await hf.transaction((tx) => changePrice(hf, tx, dish, priceCents))
      return { status: 200, body: {} }
    },
  }
}
