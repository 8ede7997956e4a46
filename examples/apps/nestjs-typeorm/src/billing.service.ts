import { Injectable } from '@nestjs/common'
import type { MessageOf } from 'holdfast/nestjs'
import type { EntityManager } from 'typeorm'
import { Invoice, Order } from './entities'
import { OnMessage, type topics } from './topics'

@Injectable()
export class BillingService {
  /**
   * Writes through `manager` take effect once. An injected repository would write outside the transaction.
   */
  @OnMessage('billing', { topic: 'order.placed' })
  async createInvoice(manager: EntityManager, { payload }: MessageOf<typeof topics, 'order.placed'>) {
    await manager.insert(Invoice, { ...payload })
    await manager.update(Order, payload.orderId, { invoiced: true })
  }
}
