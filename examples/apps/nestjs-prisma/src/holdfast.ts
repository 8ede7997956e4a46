import { Logger } from '@nestjs/common'
import { holdfast } from 'holdfast/prisma'
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import { Connection } from 'rabbitmq-client'
import { config } from './config'
import type { Host, Pool } from './database.module'
import type { PrismaClient } from './generated/client'

export type Hf = ReturnType<typeof connect>

export function connect(prisma: PrismaClient, pool: Pool, host: Host) {
  const log = new Logger('Holdfast')
  const { AMQP_URL: url } = config
  const broker = () => rabbitmqBroker(() => new Connection({ url, heartbeat: 10 }), { createTopics: true })
  return holdfast(prisma, {
    pool,
    log,
    broker: url === undefined ? undefined : broker,
    // With this line, `@Transactional()` and `host.tx` join the transaction of each callback.
    transaction: (work, { timeoutMs }) => host.withTransaction({ maxWait: timeoutMs }, () => work(host.tx)),
  })
}
