import { Module } from '@nestjs/common'
import { TerminusModule } from '@nestjs/terminus'
import { TypeOrmModule } from '@nestjs/typeorm'
import { HoldfastModule } from 'holdfast/nestjs'
import { DataSource } from 'typeorm'
import { BillingService } from './billing.service'
import { connect, database } from './connections'
import { OrdersController } from './orders.controller'
import { ProbesController } from './probes.controller'
import { topics } from './topics'

@Module({
  imports: [
    TypeOrmModule.forRoot(database),
    HoldfastModule.forRootAsync({
      inject: [DataSource],
      useFactory: (dataSource: DataSource) => {
        const { store, broker, close } = connect(dataSource)
        return {
          store,
          broker,
          topics,
          // Each handler receives the EntityManager of its transaction.
          consumers: { transaction: (work) => dataSource.transaction(work) },
          onShutdown: close,
        }
      },
    }),
    TerminusModule,
  ],
  controllers: [OrdersController, ProbesController],
  providers: [BillingService],
})
export class AppModule {}
