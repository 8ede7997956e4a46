/**
 * An outbox together with its relay and its consumers.
 *
 * Without a broker, messages travel through a queue in the store. The names of the outbox and of its consumer
 * groups then get the suffix `.local`.
 *
 * The suffix is needed because all relays with the same outbox name share its messages. Without it, this
 * relay could take messages that another process has published for RabbitMQ. Consumers with the same group
 * name would likewise compete for leases. See docs/design/0022-managed-outbox.md.
 */
import * as v from 'valibot'
import { type Log, type Logger, withInfoAsDebug } from '../core/diagnostics/log.ts'
import { HoldfastError } from '../core/errors/errors.ts'
import { aborted } from '../core/time/abort.ts'
import { deferred } from '../core/time/deferred.ts'
import { type Check, checkArguments, isName, isObject } from '../core/validation/arguments.ts'
import {
  type EntriesOf,
  flag,
  objectWith,
  resolveOptions,
  storedName,
  valueThat,
} from '../core/validation/option-schemas.ts'
import { fenceTables } from '../primitives/fence/tables.ts'
import { effectTables } from '../primitives/idempotency/tables.ts'
import { leaseTables } from '../primitives/lease/tables.ts'
import { type Background, background } from '../primitives/worker/background.ts'
import { resolveDrainTimeoutMs } from '../primitives/worker/drain.ts'
import { type BackgroundGroup, backgroundGroup } from '../primitives/worker/group.ts'
import { isStore } from '../store/arguments.ts'
import { migrate, type OwnTransaction, type Store, type TableSet } from '../store/index.ts'
import type { Broker } from './broker/index.ts'
import { storeQueue } from './broker/store-queue/index.ts'
import { queueTables } from './broker/store-queue/tables.ts'
import { deadLetterTables } from './dead-letters/tables.ts'
import { type ConsumerWork, inboxEntries } from './inbox/inbox.ts'
import { type Consumer, type ConsumerBase, createInbox, type InboxOptions } from './inbox/index.ts'
import { inboxTables } from './inbox/tables.ts'
import { createOutbox, type Outbox, type OutboxOptions, type RelayOptions } from './outbox/index.ts'
import { outboxEntries } from './outbox/outbox-options.ts'
import { outboxTables } from './outbox/tables.ts'
import type { TopicName, Topics } from './topics.ts'

const LOCAL = '.local'
/** The relay and consumer options that a managed outbox sets itself. Callers cannot pass them. */
const SET_FOR_RELAY = ['broker', 'autostart', 'manual', 'signal'] as const
const SET_FOR_CONSUMER = ['broker', 'autostart', 'group', 'signal'] as const

type RelayTuning = Omit<RelayOptions, (typeof SET_FOR_RELAY)[number]>

export interface ManagedOutboxOptions<T extends Topics = Topics>
  extends Omit<OutboxOptions<T>, 'otherTopics'>,
    Pick<InboxOptions<T>, 'retentionMs'> {
  /**
   * If true, `start` creates the missing tables that this outbox uses. Intended for development and tests.
   * Default false.
   */
  readonly createTables?: boolean | undefined
  /** Carries the messages to other services. `stop` leaves it open. Default: a queue in the store. */
  readonly broker?: Broker | undefined
  readonly relay?: RelayTuning | undefined
  /** A logger such as pino, winston or `console`. Default: warnings and errors go to the console. */
  readonly log?: Logger | undefined
}

export type ManagedConsumerOptions<T extends Topics, Name extends string, Tx = OwnTransaction> = Omit<
  ConsumerBase,
  (typeof SET_FOR_CONSUMER)[number]
> &
  ConsumerWork<T, Name, Tx>

// biome-ignore lint/suspicious/noExplicitAny: the default must accept an outbox with any topics
export interface ManagedOutbox<T extends Topics = any> extends Outbox<T>, BackgroundGroup {
  /**
   * Adds a consumer. Call it before `start`. Each message takes effect once per `name`, even if many
   * processes run the consumer. Keep the name stable, because a renamed consumer handles all retained
   * messages again.
   * @throws CONFIG_INVALID if an option is invalid or a topic is not declared
   */
  consumer<Name extends TopicName<T>>(name: string, options: ManagedConsumerOptions<T, Name>): Consumer

  /**
   * Starts to deliver and handle messages. Returns `ready`, which stays pending while the database is
   * unavailable.
   */
  start(): Promise<void>

  /** Always throws CONFIG_INVALID, because a second relay would divert some messages to another broker. */
  relay(options: never): never
}

const { otherTopics: _, ...sharedEntries } = outboxEntries

export const managedEntries = {
  ...sharedEntries,
  name: v.optional(storedName(100 - LOCAL.length), 'default'),
  retentionMs: inboxEntries.retentionMs,
  createTables: v.optional(flag, false),
  broker: v.optional(objectWith<Broker>('a broker', 'publish', 'subscribe')),
  relay: v.optional(
    valueThat<RelayTuning>('an object', (relay) => isObject('relay', relay) === true),
    {},
  ),
} satisfies EntriesOf<ManagedOutboxOptions>

const Options = v.object(managedEntries)

/**
 * Returns an outbox that delivers its messages and runs their consumers. Nothing runs before `start`. A
 * process can publish without calling `start`, as long as another process delivers the messages.
 * @throws CONFIG_INVALID
 */
export function managedOutbox<const T extends Topics = Topics>(
  store: Store,
  options: ManagedOutboxOptions<T> = {},
): ManagedOutbox<T> {
  checkArguments('managedOutbox', isStore(store), isObject('options', options))
  const { name, notify, maxPayloadBytes, retentionMs, createTables, relay, log } = resolveOptions(
    'managedOutbox',
    Options,
    options,
  )
  checkArguments('managedOutbox', ...checkNotSet('relay', relay, SET_FOR_RELAY))
  const { topics } = options
  const isLocal = options.broker === undefined
  const suffix = isLocal ? LOCAL : ''
  const broker = options.broker ?? storeQueue(store, { log })
  const outbox = createOutbox(store, { name: name + suffix, topics, notify, maxPayloadBytes, log })
  const inbox = createInbox(store, { topics, retentionMs, maxPayloadBytes })

  const used = new Set([
    leaseTables,
    outboxTables,
    deadLetterTables,
    ...(isLocal ? [fenceTables, queueTables] : []),
  ])
  const tables = createTables ? tableCreation(store, used, log) : undefined
  const parts: Record<string, Background> = {
    ...(tables && { tables }),
    relay: outbox.relay({ ...relay, log: relay.log ?? log, broker, autostart: false }),
  }
  const ready = deferred<void>()
  const done = deferred<void>()
  let group = backgroundGroup(parts)
  let isSealed = false

  /** Prevents further consumers from being added, so that `ready` and `done` cover all workers. */
  function seal(): void {
    if (isSealed) return
    isSealed = true
    group.ready.then(ready.resolve, ready.reject)
    group.done.catch(done.reject)
  }

  const managed: Omit<ManagedOutbox<T>, Exclude<keyof Outbox, 'relay'>> = {
    ready: ready.promise,
    done: done.promise,
    health: () => group.health(),

    consumer<Name extends TopicName<T>>(name: string, given: ManagedConsumerOptions<T, Name>) {
      checkArguments('outbox.consumer', isName('name', name), isObject('options', given))
      const key = `consumer:${name}`
      checkArguments(
        'outbox.consumer',
        !isSealed || 'add all consumers before outbox.start()',
        !(key in parts) || `a consumer named ${JSON.stringify(name)} exists; choose another name`,
        ...checkNotSet('consumer', given, SET_FOR_CONSUMER),
      )
      const consumer = inbox.consumer({
        ...given,
        log: given.log ?? log,
        broker,
        group: name + suffix,
        autostart: false,
      })
      used.add(effectTables).add(inboxTables)
      parts[key] = consumer
      group = backgroundGroup(parts)
      return consumer
    },

    start() {
      seal()
      if (tables === undefined) group.start()
      else {
        // Wait for the tables, so that the relay and the consumers do not warn about missing tables.
        tables.start()
        tables.ready.then(group.start, ready.reject)
      }
      return ready.promise
    },

    async stop(given = {}) {
      resolveDrainTimeoutMs('outbox.stop', given, 0)
      seal()
      try {
        await group.stop(given)
        if (isLocal) await broker.close()
      } finally {
        done.resolve()
      }
    },
    [Symbol.asyncDispose]: () => managed.stop(),

    relay() {
      throw new HoldfastError('CONFIG_INVALID', {
        subject: 'outbox.relay',
        problems: ['a managed outbox runs its own relay; pass the broker to managedOutbox'],
      })
    },
  }
  return Object.assign(outbox, managed)
}

/** Creates the tables in the background. If the database is unavailable, logs the error and retries. */
function tableCreation(store: Store, used: ReadonlySet<TableSet>, log: Log): Background {
  return background(
    {
      name: 'table creation',
      clock: store.clock,
      log: withInfoAsDebug(log),
      drainTimeoutMs: 0,
      autostart: false,
    },
    async (life) => {
      await migrate(store, [...used], { signal: life.stopping })
      life.started()
      await aborted(life.stopping)
    },
  )
}

function checkNotSet(part: string, options: object, names: readonly string[]): Check[] {
  return names.map(
    (name) => !(name in options) || `the ${part} of a managed outbox does not accept "${name}"`,
  )
}
