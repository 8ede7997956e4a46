import { type DriverCallback, fieldsOf } from '../../store/engine/driver-statement.ts'

/** Calls `run` with the arguments of pg's `query` but its callback, and answers in the form that the caller expects. */
export function answer(given: readonly unknown[], run: (statement: unknown[]) => Promise<unknown>): unknown {
  const statement = [...given]
  let callback: DriverCallback | undefined
  if (typeof statement.at(-1) === 'function') callback = statement.pop() as DriverCallback
  else if (fieldsOf(statement[0]).callback !== undefined) {
    callback = fieldsOf(statement[0]).callback
    statement[0] = { ...fieldsOf(statement[0]), callback: undefined }
  }
  const running = run(statement)
  if (callback === undefined) return running
  return void running.then((result) => callback(null, result), callback)
}
