import { byOrder, OrderId, PlacedOrder } from '../holdfast/topics.ts'
import type { Hf } from '../shared/open-holdfast.ts'

/** The topics on which sagas send commands to the restaurant and the delivery service. */
export function defineCommands(hf: Hf) {
  return {
    tickets: hf.topic('tickets', { events: { create: PlacedOrder, withdraw: OrderId }, key: byOrder }),
    dispatch: hf.topic('dispatch', { events: { send: OrderId }, key: byOrder }),
  }
}
