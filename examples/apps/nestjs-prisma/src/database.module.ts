import { Injectable, Module, type OnApplicationShutdown } from '@nestjs/common'
import type { TransactionHost } from '@nestjs-cls/transactional'
import type { TransactionalAdapterPrisma } from '@nestjs-cls/transactional-adapter-prisma'
import { PrismaPg } from '@prisma/adapter-pg'
import pg from 'pg'
import { config } from './config'
import { PrismaClient } from './generated/client'

export type Host = TransactionHost<TransactionalAdapterPrisma<PrismaClient>>

/** Prisma and Holdfast share this pool. */
@Injectable()
export class Pool extends pg.Pool implements OnApplicationShutdown {
  constructor() {
    super({ connectionString: config.DATABASE_URL, connectionTimeoutMillis: 10_000 })
  }

  onApplicationShutdown() {
    return this.end()
  }
}

@Module({
  providers: [
    Pool,
    {
      provide: PrismaClient,
      inject: [Pool],
      useFactory: (pool: Pool) => new PrismaClient({ adapter: new PrismaPg(pool) }),
    },
  ],
  exports: [Pool, PrismaClient],
})
export class DatabaseModule {}
