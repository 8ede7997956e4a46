import { z } from 'zod'

export const config = z
  .object({
    DATABASE_URL: z.string().min(1),
    /** If this is not set, messages go through a queue in PostgreSQL. */
    AMQP_URL: z.string().min(1).optional(),
    HOST: z.string().default('127.0.0.1'),
    PORT: z.coerce.number().default(3000),
  })
  .parse(process.env)
