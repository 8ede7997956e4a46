/** Disables one replication mechanism, so that the audit can show which anomaly it prevents. */
import type { Broker } from 'holdfast'
import type { PeerLink } from 'holdfast/replica'

/**
 * The effect of disabling each mechanism:
 * - `vector`: an incoming version vector lists only the writers of the current versions. The receiver cannot
 *   detect that the versions of other writers were replaced.
 * - `siblings`: if a record has concurrent versions, only one of them arrives.
 * - `pulls`: sites do not pull missed changes from their peers, and rely on the broker alone.
 */
export const REPLICA_MECHANISMS = ['vector', 'siblings', 'pulls'] as const
export type ReplicaMechanism = (typeof REPLICA_MECHANISMS)[number]

interface State {
  readonly context: readonly (readonly [string, number])[]
  readonly alive: readonly (readonly [string, number, unknown])[]
}

function stateWithout(state: State, without: ReplicaMechanism): State {
  if (without === 'siblings') return { ...state, alive: state.alive.slice(-1) }
  if (without === 'vector') {
    const context = state.context.filter(([replica]) => state.alive.some(([writer]) => writer === replica))
    return { ...state, context }
  }
  return state
}

export function brokerWithout(broker: Broker, without: ReplicaMechanism | undefined): Broker {
  if (without === undefined) return broker
  return {
    ...broker,
    publish: (batch, options) => broker.publish(batch, options),
    subscribe: (subscription, deliver) =>
      broker.subscribe(subscription, (delivery) => {
        const change = JSON.parse(delivery.message.payload) as { state?: State }
        const payload = change.state ? { ...change, state: stateWithout(change.state, without) } : change
        deliver({
          message: { ...delivery.message, payload: JSON.stringify(payload) },
          redelivered: delivery.redelivered,
          ack: () => delivery.ack(),
          release: () => delivery.release(),
        })
      }),
  }
}

export function linkWithout(link: PeerLink, without: ReplicaMechanism | undefined): PeerLink {
  if (without === undefined) return link
  return {
    async ask(question, options) {
      const answer = (await link.ask(question, options)) as { states?: [string, string, State][] }
      if (answer.states === undefined) return answer
      return {
        ...answer,
        states: answer.states.map(([name, key, state]) => [name, key, stateWithout(state, without)]),
      }
    },
  }
}
