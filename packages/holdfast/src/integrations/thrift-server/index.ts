// holdfast/thrift: jobs, sagas, locks and ids for services in other languages.

export {
  type CallThriftStepOptions,
  callThriftStep,
} from '../../participant/thrift/call-thrift-step.ts'
export type { ServeThriftOptions } from './options.ts'
export { serveThrift, type ThriftServer } from './serve-thrift.ts'
