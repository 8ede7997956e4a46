import { Controller, Get, Header } from '@nestjs/common'
import { HealthCheckService } from '@nestjs/terminus'
import { createMetrics, type Metrics } from 'holdfast/metrics'
import { HoldfastHealthIndicator, HoldfastStore } from 'holdfast/nestjs'

@Controller()
export class ProbesController {
  private readonly metrics: Metrics

  constructor(
    private readonly health: HealthCheckService,
    private readonly holdfast: HoldfastHealthIndicator,
    store: HoldfastStore,
  ) {
    this.metrics = createMetrics(store)
  }

  @Get('live')
  live() {
    return this.health.check([() => this.holdfast.isLive()])
  }

  @Get('started')
  started() {
    return this.health.check([() => this.holdfast.isWorking()])
  }

  @Get('metrics')
  @Header('content-type', 'text/plain; version=0.0.4')
  scrape() {
    return this.metrics()
  }
}
