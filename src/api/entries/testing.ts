export { advance } from '../testing/advance.ts'
export { type Fault, type FaultyBrokerOptions, faultyBroker } from '../testing/faulty-broker.ts'
export { type MemoryBroker, memoryBroker } from '../testing/memory-broker.ts'
export { type ResetOptions, reset } from '../testing/reset.ts'
