import type { MigrationInterface, QueryRunner } from 'typeorm'

export class CreateOrders1767225600000 implements MigrationInterface {
  async up(runner: QueryRunner) {
    await runner.query(
      'create table orders (id uuid primary key, amount_cents integer not null, invoiced boolean not null default false)',
    )
    await runner.query(
      'create table invoices (id serial primary key, order_id uuid not null, amount_cents integer not null)',
    )
  }

  async down(runner: QueryRunner) {
    await runner.query('drop table invoices, orders')
  }
}
