/**
 * Starts PostgreSQL and, if installed, Redis, etcd, ZooKeeper, NATS, RabbitMQ and Kafka. The servers listen
 * on 127.0.0.1 and keep their data in a temporary folder. Prints the environment variables for the tests and
 * runs until Ctrl-C. With `--docker`, it only prints the variables for compose.yaml.
 */
import { kafkaServer } from '#support/kafka'
import { startPostgres } from '#support/postgres-server'
import { openRunFolder } from '#support/run-folder'
import {
  etcdServer,
  natsServer,
  rabbitmqServer,
  redisServer,
  type Server,
  stopSharedServers,
  zookeeperServer,
} from '#support/servers'

const COMPOSE_URLS = {
  POSTGRES: 'postgres://postgres@127.0.0.1:5432/postgres',
  REDIS: 'redis://127.0.0.1:6379',
  ETCD: 'http://127.0.0.1:2379',
  ZOOKEEPER: '127.0.0.1:2181',
  NATS: 'nats://127.0.0.1:4222',
  RABBITMQ: 'amqp://guest:guest@127.0.0.1:5672',
  KAFKA: 'kafka://127.0.0.1:9092',
}

const [option, ...more] = process.argv.slice(2)
if (more.length > 0 || (option !== undefined && option !== '--docker')) {
  process.stderr.write('Usage: npm run --silent services [-- --docker]\n')
  process.exitCode = 64
} else if (option === '--docker') {
  for (const [name, url] of Object.entries(COMPOSE_URLS)) print(name, { url })
} else {
  const folder = openRunFolder()
  const postgres = await startPostgres()
  const stop = (): void => {
    stopSharedServers(folder.path)
    folder.remove()
  }
  process.once('exit', stop)
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => process.exit(0))
  process.stdout.write(`# Started ${postgres.description}\n`)
  print('POSTGRES', postgres)
  const starting = {
    REDIS: redisServer(),
    ETCD: etcdServer(),
    ZOOKEEPER: zookeeperServer(),
    NATS: natsServer(),
    RABBITMQ: rabbitmqServer(),
    KAFKA: kafkaServer().catch((error: unknown) => ({
      missing: `did not start: ${String(error).split('\n')[0]}`,
    })),
  }
  for (const [name, server] of Object.entries(starting)) print(name, await server)
  process.stdout.write('# running until Ctrl-C\n')
  setInterval(() => {}, 2 ** 31 - 1)
}

function print(name: string, server: Server): void {
  if ('missing' in server) process.stdout.write(`# ${name}: ${server.missing}\n`)
  else process.stdout.write(`export HOLDFAST_TEST_${name}_URL=${server.url}\n`)
}
