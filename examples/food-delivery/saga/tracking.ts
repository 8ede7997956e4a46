import { type AttemptContext, sql } from 'holdfast'
import { fencingHeader, readFencingHeader } from 'holdfast/http'
import { fence } from 'holdfast/lock'
import type { Routes } from '../shared/http.ts'
import type { Hf } from '../shared/open-holdfast.ts'

export type Attempt = Pick<AttemptContext, 'epoch' | 'idempotencyKey' | 'signal'>

/**
 * Sends an order's status to the tracking page. Each update overwrites the previous status, so late updates
 * must be rejected. The request therefore carries an idempotency key, and the epoch as a fencing token.
 */
export async function sendStatus(
  send: typeof fetch,
  orderId: string,
  says: string,
  { epoch, idempotencyKey, signal }: Attempt,
): Promise<void> {
  const token = { mode: 'exclusive', name: resourceOf(orderId), token: epoch, holder: 'place-order' } as const
  const response = await send(`http://delivery/tracking/${orderId}`, {
    method: 'PUT',
    headers: {
      'content-type': 'application/json',
      'idempotency-key': idempotencyKey,
      ...fencingHeader(token),
    },
    body: JSON.stringify({ says }),
    signal,
  })
  if (!response.ok) throw new Error(`the tracking page responded with status ${response.status}`)
}

/** The route of the tracking page, which stores the latest status of each order. */
export function trackingRoutes(hf: Hf, { fenced }: { readonly fenced: boolean }): Routes {
  return {
    async 'PUT /tracking/:name'({ name: orderId, headers, body }) {
      const { says } = body as { says: string }
      const lock = readFencingHeader(String(headers['fencing-token']))
      // Skip duplicates, which could overwrite a newer status from the same process.
      // The key includes the token, so an update from another process does not count as a duplicate.
      const key = `${headers['idempotency-key']}/${lock.token}`
      try {
        await hf.once({ scope: 'tracking', idempotencyKey: key }, async (tx) => {
          // Reject the update if another process has taken over the saga.
          if (fenced) await fence(hf, tx, lock)
          await tx.execute(
            sql`insert into tracking (order_id, says, at_ms) values (${orderId}, ${says}, ${Date.now()})
              on conflict (order_id) do update set says = excluded.says, at_ms = excluded.at_ms`,
          )
        })
      } catch (error) {
        if ((error as { code?: string }).code !== 'STALE_FENCE') throw error
        return { status: 412, body: { error: { code: 'STALE_FENCE' } } } // a retry cannot succeed
      }
      return { status: 200, body: {} }
    },
  }
}

function resourceOf(orderId: string): string {
  return `tracking/${orderId}`
}
