import { connection } from 'next/server'
import { worker } from '@/lib/shop'

export const maxDuration = 60

export async function GET(request: Request) {
  await connection() // the build must not prerender the answer
  const secret = process.env.CRON_SECRET
  if (!secret || request.headers.get('authorization') !== `Bearer ${secret}`)
    return new Response(null, { status: 401 })
  return Response.json({ isDrained: await worker.drain({ timeoutMs: 50_000 }) })
}
