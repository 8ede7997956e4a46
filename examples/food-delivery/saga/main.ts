/** `npm start -- --flow saga`: the order service runs each order as a saga. */
import { UsageError } from '../arguments.ts'
import { runDemo } from '../demo.ts'
import type { Io } from '../main.ts'
import { helpOf, type OrderFlow } from '../options.ts'
import { CAN_PAUSE } from '../process/child.ts'
import { SAGA_MECHANISMS, SAGA_PREVENTS, type SagaMechanism } from './without.ts'

const ORDERS = 200

const SAGA_FLOW: OrderFlow<SagaMechanism> = {
  help: helpOf({
    title: `npm start -- --flow saga: run each order as a saga, with the same workload and faults as the default flow

The saga calls the payment service over HTTP, and sends messages to the restaurant and delivery services.
The order service has two processes. In addition to the kills, a process is sometimes paused until its leases
have expired and the other process has taken over.`,
    usage: 'npm start -- --flow saga',
    orders: ORDERS,
    mechanisms: SAGA_MECHANISMS,
    examples: ['npm start -- --flow saga --orders 500', 'npm start -- --flow saga --without barrier'],
  }),
  helpCommand: 'npm start -- --flow saga --help',
  orders: ORDERS,
  version: (without) => ({ name: 'saga', without }),
  prevents: SAGA_PREVENTS,
  reportName: 'demo-saga.html',
  readNext: 'saga/place-order.ts',
}

export function main(argv: readonly string[], io: Io, signal: AbortSignal): Promise<number> {
  if (!CAN_PAUSE && !argv.includes('--help'))
    throw new UsageError('this flow pauses processes, which Windows cannot do: run it in WSL')
  return runDemo(SAGA_FLOW, argv, io, signal)
}
