import type { Method } from '../../primitives/thrift/idl.ts'

export interface MethodHandler {
  readonly method: Method<unknown, unknown>
  /** `signal` fires if the client disconnects or the server stops. */
  run(args: unknown, signal: AbortSignal): Promise<unknown>
}

export function handler<Args, Result>(
  method: Method<Args, Result>,
  run: (args: NoInfer<Args>, signal: AbortSignal) => Promise<NoInfer<Result>>,
): MethodHandler {
  return { method, run }
}
