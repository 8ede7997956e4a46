/** Kafka in KRaft mode, from the jars on Maven Central. The jars are downloaded once and kept in `.cache`. */
import { execFileSync, spawnSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePorts, isListening } from './ports.ts'
import {
  findBinary,
  hasEnded,
  launch,
  type OwnServer,
  runFolder,
  type Server,
  stopInOrder,
} from './servers.ts'
import { until } from './wait.ts'

const POM = fileURLToPath(new URL('kafka/pom.xml', import.meta.url))
/** Replaces the version of pom.xml. */
const RELEASE = process.env.HOLDFAST_TEST_KAFKA_VERSION
const VERSION = RELEASE ?? createHash('sha256').update(readFileSync(POM)).digest('hex').slice(0, 8)
const JARS = fileURLToPath(new URL(`../../.cache/kafka-${VERSION}`, import.meta.url))
/** JVM flags for a quick start on a machine with few cores. */
const SMALL_JVM = [
  '-Xms128m',
  '-Xmx384m',
  '-XX:TieredStopAtLevel=1',
  '-XX:+UseSerialGC',
  '-XX:+UnlockDiagnosticVMOptions',
  '-XX:-BytecodeVerificationRemote',
]

type Settings = Readonly<Record<string, string | number | boolean>>

export interface KafkaServerOptions {
  readonly nodes?: number
  readonly jvm?: readonly string[]
  /** Receives the default settings of a node and returns overrides. */
  readonly change?: (settings: Settings) => Settings
}

/** Returns the reason why Kafka cannot be started here, or undefined if it can. */
export function kafkaIsMissing(): string | undefined {
  const [, major] = /version "(\d+)/.exec(String(spawnSync('java', ['-version']).stderr)) ?? []
  if (!(Number(major) >= 17)) return 'Kafka needs Java 17 or later, which is not installed'
  if (!existsSync(JARS) && findBinary('mvn') === undefined)
    return "Kafka's jars need Maven, which is not installed"
  return undefined
}

/** Returns the cluster that the environment names, or starts one node. */
export async function kafkaServer(options: KafkaServerOptions = {}): Promise<Server> {
  const given = process.env.HOLDFAST_TEST_KAFKA_URL
  if (given !== undefined) return { url: given }
  const missing = kafkaIsMissing()
  return missing === undefined ? (await ownKafka(options))[0] : { missing }
}

/** Starts a cluster in which each node is broker and controller. A node's id is its index. */
export async function ownKafka({
  nodes = 1,
  jvm = SMALL_JVM,
  change,
}: KafkaServerOptions = {}): Promise<[OwnServer, ...OwnServer[]]> {
  downloadJars()
  const ports = await freePorts(2 * nodes)
  const clusterId = `A${randomBytes(16).toString('base64url').slice(1)}`
  const voters = ports.slice(nodes).map((port, id) => `${id}@127.0.0.1:${port}`)
  const starting = ports.slice(0, nodes).map(async (port, id) => {
    const folder = mkdtempSync(join(runFolder(), 'own-kafka-'))
    const settings = {
      'process.roles': 'broker,controller',
      'node.id': id,
      'controller.quorum.voters': voters.join(','),
      'controller.listener.names': 'CONTROLLER',
      listeners: `PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${ports[nodes + id]}`,
      'log.dirs': join(folder, 'data'),
      'auto.create.topics.enable': false,
      'group.initial.rebalance.delay.ms': 0,
      'offsets.topic.num.partitions': 1,
      'offsets.topic.replication.factor': nodes,
      'transaction.state.log.num.partitions': 1,
      'transaction.state.log.replication.factor': 1,
      'transaction.state.log.min.isr': 1,
      'log.cleaner.dedupe.buffer.size': 2 ** 21,
      'log.index.size.max.bytes': 2 ** 16,
      'broker.heartbeat.interval.ms': 300,
      'broker.session.timeout.ms': 3_000,
      'replica.fetch.backoff.ms': 100,
    }
    const lines = Object.entries({ ...settings, ...change?.(settings) }).map(
      ([name, value]) => `${name}=${value}\n`,
    )
    writeFileSync(join(folder, 'server.properties'), lines.join(''))
    // Formats the storage without starting another JVM.
    mkdirSync(join(folder, 'data'))
    writeFileSync(join(folder, 'data/meta.properties'), `version=1\ncluster.id=${clusterId}\nnode.id=${id}\n`)
    const node = nodeIn(folder, port, jvm)
    await node.start()
    return node
  })
  return (await Promise.all(starting)) as [OwnServer, ...OwnServer[]]
}

function nodeIn(folder: string, port: number, jvm: readonly string[]): OwnServer {
  let pid: number | undefined
  function checkRuns(started: number): void {
    if (!hasEnded(started)) return
    throw new Error(`Kafka has ended:\n${readFileSync(join(folder, 'output.log'), 'utf8').slice(-3_000)}`)
  }
  return {
    url: `kafka://127.0.0.1:${port}`,
    folder,
    async start() {
      const quiet = '-Dorg.slf4j.simpleLogger.defaultLogLevel=warn'
      pid = launch(folder, 'java', [
        ...jvm,
        quiet,
        '-cp',
        join(JARS, '*'),
        'kafka.Kafka',
        'server.properties',
      ])
      writeFileSync(join(folder, 'group'), String(pid))
      const started = pid
      await until(() => hasEnded(started) || isListening(port), { intervalMs: 100, what: 'Kafka to start' })
      checkRuns(started)
    },
    async stop() {
      if (pid) await stopInOrder(pid)
      pid = undefined
    },
    async kill() {
      if (!pid) return
      checkRuns(pid)
      process.kill(-pid, 'SIGKILL')
      pid = undefined
      rmSync(join(folder, 'group'))
      await until(async () => !(await isListening(port)), { what: 'Kafka to end' })
    },
  }
}

export function downloadJars(): void {
  if (existsSync(JARS)) return
  const partial = `${JARS}-${process.pid}`
  const goal = 'org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies'
  const release = RELEASE === undefined ? [] : [`-Dkafka.version=${RELEASE}`]
  execFileSync('mvn', ['-B', '-q', '-f', POM, goal, `-DoutputDirectory=${partial}`, ...release], {
    stdio: ['ignore', 2, 2],
  })
  if (existsSync(JARS))
    rmSync(partial, { recursive: true }) // another process was faster
  else renameSync(partial, JARS)
}
