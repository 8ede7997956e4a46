/**
 * A coordinator process. It places the orders from the supervisor concurrently and reports their outcomes.
 */
import { holdfast } from 'holdfast'
import { createTwoPhase } from 'holdfast/two-phase'
import { failpoints } from '../fault-hooks.ts'
import { crash } from '../process/crash.ts'
import { runAsChild } from '../process/program.ts'
import type { Order } from './orders.ts'
import {
  type Mode,
  placeNaively,
  placeWithHoldfast,
  placeWithoutDecision,
  Refused,
  recoverWithoutDecision,
} from './place-order.ts'

export interface CoordinatorConfig {
  readonly mode: Mode
  readonly paymentUrl: string
  readonly restaurantUrl: string
  readonly crashAt: CrashAt | undefined
}

/** The process passes `failpoint` `skip` times, and crashes when it reaches it again. */
export interface CrashAt {
  readonly failpoint: string
  readonly skip: number
}

export type FromCoordinator =
  | { readonly kind: 'ready' }
  | {
      readonly kind: 'answer'
      readonly id: string
      readonly outcome: 'placed' | 'refused' | 'failed'
      readonly why?: string
    }

const POOL_MAX = 12

runAsChild<CoordinatorConfig, Order, FromCoordinator>(async (config, parent) => {
  const payment = holdfast(config.paymentUrl, { maxConnections: POOL_MAX })
  const restaurant = holdfast(config.restaurantUrl, { maxConnections: POOL_MAX })
  const databases = { payment, restaurant }
  const twoPhase = createTwoPhase(payment, databases, {
    recovery: { intervalMs: 250, inDoubtTimeoutMs: 1_000 },
  })
  if (config.mode === 'holdfast') {
    await twoPhase.check()
    void payment.worker([twoPhase.recovery]).start()
  }
  const guessing =
    config.mode === 'without-decision'
      ? setInterval(() => void recoverWithoutDecision(databases).catch(() => {}), 250)
      : undefined
  const place = {
    naive: (order: Order) => placeNaively(databases, order),
    holdfast: (order: Order) => placeWithHoldfast(twoPhase, order),
    'without-decision': (order: Order) => placeWithoutDecision(databases, order),
  }[config.mode]
  const { crashAt } = config
  if (crashAt !== undefined) failpoints.arm(crashAt.failpoint, crash, { skip: crashAt.skip })

  parent.onCommand(async (order) => {
    try {
      await place(order)
      parent.send({ kind: 'answer', id: order.id, outcome: 'placed' })
    } catch (error) {
      const outcome = error instanceof Refused ? 'refused' : 'failed'
      parent.send({ kind: 'answer', id: order.id, outcome, why: (error as Error).message })
    }
  })
  parent.send({ kind: 'ready' })

  return async () => {
    clearInterval(guessing)
    await payment.close()
    await restaurant.close()
  }
})
