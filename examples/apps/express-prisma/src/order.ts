import { z } from 'zod'

export const NewOrder = z.object({ show: z.string(), seats: z.int32().min(1).max(10), card: z.string() })
export type NewOrder = z.infer<typeof NewOrder>

export const Paid = z.object({ id: z.uuid(), seats: z.int32() })
export type Order = NewOrder & { id: string }
