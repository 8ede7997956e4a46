import { randomUUID } from 'node:crypto'
import { BadRequestException, Body, Controller, Get, Post } from '@nestjs/common'
import { HoldfastOutbox } from 'holdfast/nestjs'
import { DataSource } from 'typeorm'
import { Invoice, Order } from './entities'
import { NewOrder, type topics } from './topics'

@Controller()
export class OrdersController {
  constructor(
    private readonly dataSource: DataSource,
    private readonly outbox: HoldfastOutbox<typeof topics>,
  ) {}

  @Post('orders')
  async place(@Body() body: unknown) {
    const { data: order, error } = NewOrder.safeParse(body)
    if (error) throw new BadRequestException({ issues: error.issues })
    const id = randomUUID()
    await this.dataSource.transaction(async (manager) => {
      await manager.insert(Order, { id, ...order })
      await this.outbox.publish(manager, {
        topic: 'order.placed',
        key: id,
        payload: { orderId: id, ...order },
      })
    })
    return { id }
  }

  @Get('invoices')
  invoices() {
    return this.dataSource.manager.find(Invoice, { order: { id: 'DESC' }, take: 100 })
  }
}
