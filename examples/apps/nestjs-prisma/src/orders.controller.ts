import {
  BadRequestException,
  Body,
  Controller,
  Get,
  Headers,
  Post,
  UnprocessableEntityException,
} from '@nestjs/common'
import { isHoldfastError } from 'holdfast'
import { NewOrder } from './order'
import { ShopService } from './shop.service'
import { TicketsService } from './tickets.service'

@Controller()
export class OrdersController {
  constructor(
    private readonly shop: ShopService,
    private readonly tickets: TicketsService,
  ) {}

  @Post('orders')
  async place(@Body() body: unknown, @Headers('idempotency-key') key?: string) {
    const { data: input, error } = NewOrder.safeParse(body)
    if (error) throw new BadRequestException({ issues: error.issues })
    if (key === undefined) throw new BadRequestException('Idempotency-Key is missing')
    try {
      // Pass the id of the signed-in user instead of 'guest'.
      return await this.shop.placeOrder('guest', key, input)
    } catch (error) {
      throw isHoldfastError(error, 'IDEMPOTENCY_KEY_REUSED')
        ? new UnprocessableEntityException(error.message)
        : error
    }
  }

  @Get('tickets')
  latest() {
    return this.tickets.latest()
  }
}
