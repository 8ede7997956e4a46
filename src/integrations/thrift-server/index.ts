// holdfast/thrift: jobs, sagas, locks and ids for services in other languages.

export type { StepOutcome } from '../../participant/participant.ts'
export {
  type CallThriftStepOptions,
  callThriftStep,
} from '../../participant/thrift/call-thrift-step.ts'
export type { ThriftClientTls } from '../../primitives/thrift/client-connection.ts'
export type { ServeThriftOptions } from './options.ts'
export { serveThrift, type ThriftServer } from './serve-thrift.ts'
