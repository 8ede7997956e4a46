export type { ThriftServerOptions } from './options.ts'
export { serveThrift, type ThriftServer } from './serve-thrift.ts'
