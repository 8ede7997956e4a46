import { createStudio } from 'holdfast/admin'
import { cookies } from 'next/headers'
import { hf } from '@/lib/shop'

const studio = createStudio<Request>(hf, {
  origins: [process.env.ORIGIN ?? 'http://localhost:3000'],
  // Replace this with your login.
  async authorize() {
    const token = (await cookies()).get('operator')?.value
    return token && token === process.env.OPERATOR_TOKEN ? 'operator' : undefined
  },
})

export const GET = (request: Request) => studio(request)
export const POST = GET
