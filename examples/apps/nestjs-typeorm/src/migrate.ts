import { migrate, tablesFor } from 'holdfast/tables'
import { DataSource } from 'typeorm'
import { connect, database } from './connections'

async function main() {
  const dataSource = await new DataSource(database).initialize()
  await dataSource.runMigrations()

  const { store, broker, close } = connect(dataSource)
  // A RabbitMQ queue receives only the messages that are published after the queue is declared.
  await broker?.declare({ topic: 'order.placed', group: 'billing' })
  await migrate(store, tablesFor(broker ? ['outbox', 'inbox'] : ['outbox', 'inbox', 'queue']))

  await close()
  await dataSource.destroy()
}

void main()
