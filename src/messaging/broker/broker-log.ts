import { consoleLog, type Log } from '../../core/diagnostics/log.ts'

/** The method with which `holdfast()` passes its log to a broker. */
const INHERIT_LOG = Symbol('inherit log')

/**
 * Returns the broker's log: `own` if it is set, and otherwise the log that `holdfast()` passes in later.
 * Spread `logInheritance` into the broker.
 */
export function brokerLog(own: Log | undefined): { log: Log; logInheritance: object } {
  const log = { ...(own ?? consoleLog) }
  return { log, logInheritance: { [INHERIT_LOG]: (inherited: Log) => Object.assign(log, own ?? inherited) } }
}

export function passLog(broker: object, log: Log): void {
  Reflect.get(broker, INHERIT_LOG)?.(log)
}
