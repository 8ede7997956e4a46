import { Column, Entity, PrimaryColumn, PrimaryGeneratedColumn } from 'typeorm'

@Entity('orders')
export class Order {
  @PrimaryColumn('uuid') id!: string
  @Column({ name: 'amount_cents' }) amountCents!: number
  @Column({ default: false }) invoiced!: boolean
}

@Entity('invoices')
export class Invoice {
  @PrimaryGeneratedColumn() id!: number
  @Column('uuid', { name: 'order_id' }) orderId!: string
  @Column({ name: 'amount_cents' }) amountCents!: number
}
