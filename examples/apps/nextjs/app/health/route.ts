import { shared } from '@/lib/shop'

export function GET() {
  const state = shared.runningWorker?.health().state ?? 'stopped'
  return Response.json({ state }, { status: ['failed', 'stopped'].includes(state) ? 503 : 200 })
}
