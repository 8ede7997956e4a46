import { Logger } from '@nestjs/common'
import { postgres } from 'holdfast/postgres'
import { rabbitmqBroker } from 'holdfast/rabbitmq'
import { Connection } from 'rabbitmq-client'
import type { DataSource, DataSourceOptions } from 'typeorm'
import type { PostgresDriver } from 'typeorm/driver/postgres/PostgresDriver.js'
import { config } from './config'
import { Invoice, Order } from './entities'
import { CreateOrders1767225600000 } from './migrations/create-orders'

export const database: DataSourceOptions = {
  type: 'postgres',
  url: config.DATABASE_URL,
  connectTimeoutMS: 10_000,
  entities: [Order, Invoice],
  migrations: [CreateOrders1767225600000],
}

/** Creates a store on TypeORM's connection pool, and connects to RabbitMQ if it is configured. */
export function connect(dataSource: DataSource) {
  const log = new Logger('Holdfast')
  const store = postgres((dataSource.driver as PostgresDriver).master, { log })
  const connection = config.AMQP_URL ? new Connection({ url: config.AMQP_URL, heartbeat: 10 }) : undefined
  connection?.on('error', (error) => log.warn(`RabbitMQ: ${error.message}`))
  const broker = connection && rabbitmqBroker(connection, { log })

  async function close() {
    await broker?.close()
    await connection?.close()
    await store.close()
  }
  return { store, broker, close }
}
