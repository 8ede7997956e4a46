import { Module } from '@nestjs/common'
import { TerminusModule } from '@nestjs/terminus'
import { ClsPluginTransactional, TransactionHost } from '@nestjs-cls/transactional'
import { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma'
import { HoldfastModule } from 'holdfast/nestjs'
import { ClsModule } from 'nestjs-cls'
import { DatabaseModule, Pool } from './database.module'
import { PrismaClient } from './generated/client'
import { connect } from './holdfast'
import { OrdersController } from './orders.controller'
import { ProbesController } from './probes.controller'
import { ShopService } from './shop.service'
import { TicketsService } from './tickets.service'

const transactional = new ClsPluginTransactional({
  imports: [DatabaseModule],
  adapter: new TransactionalAdapterPrisma({ prismaInjectionToken: PrismaClient }),
})

@Module({
  imports: [
    ClsModule.forRoot({ global: true, plugins: [transactional] }),
    HoldfastModule.forRootAsync({
      imports: [DatabaseModule],
      inject: [PrismaClient, Pool, TransactionHost],
      useFactory: connect,
    }),
    TerminusModule,
  ],
  controllers: [OrdersController, ProbesController],
  providers: [ShopService, TicketsService],
})
export class AppModule {}
