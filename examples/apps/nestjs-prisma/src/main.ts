import { Logger } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { AppModule } from './app.module'
import { config } from './config'

async function main() {
  const app = await NestFactory.create(AppModule)
  // Without this call, a signal ends the process before its handlers and requests have finished.
  app.enableShutdownHooks(['SIGTERM', 'SIGINT'], { useProcessExit: true })
  process.once('SIGTERM', () => Logger.log('stopping after SIGTERM'))
  await app.listen(config.PORT, config.HOST)
}

void main()
