import { idempotent } from 'holdfast/http'
import { checkout, hf } from '@/lib/shop'

const scope = () => 'guest' // return the signed-in user
export const POST = idempotent(hf, { scope }, async (tx, request) => {
  const { id } = await checkout.start(tx, await request.text())
  return Response.json({ id }, { status: 201 })
})
