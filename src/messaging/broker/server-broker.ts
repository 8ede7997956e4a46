import { orAbort } from '../../core/time/abort.ts'
import type { Clock } from '../../core/time/clock.ts'
import type { Broker, Message, PublishResult, SubscribeOptions } from './broker.ts'
import { checkSubscription, resolveGroupOptions } from './check.ts'
import type { BrokerConnection } from './connection.ts'
import type { BrokerLifecycle } from './lifecycle.ts'
import { publishWithTimeout } from './publish-timeout.ts'
import { openSubscription, type ServerConsumer, type ServerSubscription } from './subscription.ts'
import { SuspendedDestinations } from './suspended.ts'
import type { Throttled } from './throttle.ts'
import { brokerUnavailable } from './unavailable.ts'

/** The parts of a broker that differ between Kafka, RabbitMQ and NATS. */
interface BrokerAdapter extends Throttled {
  readonly name: string
  readonly publishTimeoutMs: number
  readonly clock: Clock
  readonly lifecycle: BrokerLifecycle<ServerSubscription>
  readonly connection: BrokerConnection
  publish(batch: readonly Message[], signals: PublishSignals): Promise<PublishResult[]>
  /** Returns the name of the message's destination on the broker, such as a partition. Default: its topic. */
  destinationOf?(message: Message): string
  partitionsOf(options: Pick<SubscribeOptions, 'topic' | 'group'>): Promise<number>
  createConsumer(options: SubscribeOptions): ServerConsumer
  /** Releases the adapter's resources, after all subscriptions and `publish` calls have ended. */
  close(): Promise<void>
}

export interface PublishSignals {
  /** Aborted on a timeout, when the broker closes, or when `callerSignal` is aborted. */
  readonly signal: AbortSignal
  /** The signal that was passed to `Broker.publish`. */
  readonly callerSignal: AbortSignal
}

/** Builds a `Broker` from an adapter, adding validation, timeouts and an orderly shutdown. */
export function serverBroker(adapter: BrokerAdapter): Broker {
  const { name, publishTimeoutMs: timeoutMs, clock, lifecycle, connection, createConsumer } = adapter
  const { msSinceThrottled } = adapter
  const context = { lifecycle, connection, clock, msSinceThrottled, prefetches: new Map<string, number>() }
  const close = () => lifecycle.close(adapter.close)
  const send = (batch: readonly Message[], callerSignal: AbortSignal) => {
    const limits = { label: connection.label, clock, timeoutMs, msSinceThrottled }
    const publish = (signal: AbortSignal) => adapter.publish(batch, { signal, callerSignal })
    return lifecycle.trackPublish(publishWithTimeout(limits, [callerSignal, lifecycle.signal], publish))
  }
  const destinations = new SuspendedDestinations(
    clock,
    adapter.destinationOf ?? (({ topic }) => topic),
    (probe) => send(probe, lifecycle.signal),
  )
  return {
    name,
    timeoutMs,
    msSinceThrottled,

    async partitionsOf(options) {
      lifecycle.assertOpen()
      const place = resolveGroupOptions('broker.partitionsOf', options)
      return orAbort(adapter.partitionsOf(place), lifecycle.signal).catch((error: unknown) => {
        throw brokerUnavailable(connection.label, error)
      })
    },

    async publish(batch, { signal }) {
      lifecycle.assertOpen()
      signal.throwIfAborted()
      return destinations.publish(batch, (rest) => send(rest, signal))
    },

    async subscribe(options, deliver) {
      lifecycle.assertOpen()
      checkSubscription(options)
      return openSubscription({ options, createConsumer }, context, deliver)
    },

    close,
    [Symbol.asyncDispose]: close,
  }
}
