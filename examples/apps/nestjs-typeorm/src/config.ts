import { z } from 'zod'

export const config = z
  .object({
    DATABASE_URL: z.string().min(1),
    /** Without it, messages travel through a queue in PostgreSQL. */
    AMQP_URL: z.string().min(1).optional(),
    HOST: z.string().default('127.0.0.1'),
    PORT: z.coerce.number().default(3000),
  })
  .parse(process.env)
