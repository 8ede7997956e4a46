import { connection } from 'next/server'
import { shared } from '@/lib/shop'

export async function GET() {
  await connection() // the build must not prerender the answer
  const state = shared.runningWorker?.health().state ?? 'stopped'
  return Response.json({ state }, { status: ['failed', 'stopped'].includes(state) ? 503 : 200 })
}
