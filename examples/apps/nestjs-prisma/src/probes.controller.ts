import { Controller, Get, Header, Inject } from '@nestjs/common'
import { HealthCheckService } from '@nestjs/terminus'
import { HOLDFAST, HoldfastHealthIndicator } from 'holdfast/nestjs'
import { createMetrics, type Metrics } from 'holdfast/prometheus'
import type { Hf } from './holdfast'

@Controller()
export class ProbesController {
  private readonly metrics: Metrics

  constructor(
    private readonly health: HealthCheckService,
    private readonly holdfast: HoldfastHealthIndicator,
    @Inject(HOLDFAST) hf: Hf,
  ) {
    this.metrics = createMetrics(hf)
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
