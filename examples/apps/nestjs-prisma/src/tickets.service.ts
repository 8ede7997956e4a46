import { Inject, Injectable } from '@nestjs/common'
import { Transactional, TransactionHost } from '@nestjs-cls/transactional'
import type { Host } from './database.module'

/** An ordinary service that does not know about Holdfast. */
@Injectable()
export class TicketsService {
  constructor(@Inject(TransactionHost) private readonly host: Host) {}

  @Transactional()
  async issue(orderId: string, seats: number) {
    await this.host.tx.ticket.createMany({ data: Array.from({ length: seats }, () => ({ orderId })) })
  }

  latest() {
    return this.host.tx.ticket.findMany({ orderBy: { id: 'desc' }, take: 100 })
  }
}
