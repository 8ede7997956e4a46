// @ts-nocheck until this service moves to the front door
import { createParticipant, replyToSaga } from 'holdfast/legacy'
import { sendCourier } from '../business/couriers.ts'
import type { SagaService } from './context.ts'
import { performMessage } from './message-step.ts'
import { trackingRoutes } from './tracking.ts'
import { participantWithout } from './without.ts'

/** The delivery service: sends a courier when a saga's message arrives, and maintains the tracking page. */
export const delivery: SagaService = ({ store, outbox, without, transaction, on }) => {
  const participant = participantWithout(without, createParticipant(store))
  on<{ orderId: string }>('dispatch', 'delivery', (tx, message) =>
    performMessage(participant, tx, message, async () => {
      await sendCourier(tx, message.payload.orderId)
      await replyToSaga(tx, outbox, message, { topic: 'answers', payload: { kind: 'delivered' } })
    }),
  )
  return { routes: trackingRoutes({ transaction, fenced: without !== 'epoch' }) }
}
