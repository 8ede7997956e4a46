/** Serves replicated carts to the other replicas over HTTP. */

import type { Holdfast, OwnTransaction } from 'holdfast'
import { createReplica, defineCollection, handlePeerRequest } from 'holdfast/replica'
import { Hono } from 'hono'

export const COLLECTIONS = {
  cart: defineCollection<readonly string[]>({ merge: 'multi-value', onStale: 'refuse' }),
}

export function cartReplica(hf: Holdfast<OwnTransaction>, id: string, members: readonly string[]) {
  return createReplica(hf, { id, members, collections: COLLECTIONS })
}

/** Serves `/replica` to the other replicas, which authenticate with `secret`. */
export function cartServer(replica: ReturnType<typeof cartReplica>, secret: string): Hono {
  const app = new Hono()
  app.post('/replica', async ({ req }) => {
    if (req.header('authorization') !== `Bearer ${secret}`) return new Response(null, { status: 401 })
    const { status, body } = await handlePeerRequest(replica, await req.text())
    return new Response(body, { status, headers: { 'content-type': 'application/json' } })
  })
  return app
}
