/**
 * Tracks asynchronous work that a task starts in Node and that the scheduler does not control: file I/O,
 * hashing, child processes, DNS lookups and network connections.
 */
import { AsyncResource, createHook } from 'node:async_hooks'
import { captureCallSite } from '../scheduler/call-site.ts'
import { currentTask, type Task } from '../scheduler/task.ts'
import { isControlledRequest, listensHere } from './intercept-http.ts'

// biome-ignore lint/suspicious/noExplicitAny: async hooks receive resources of many types
type Any = any

/** Network operations that bypass the intercepted driver. */
const NETWORK = /^(TCPCONNECTWRAP|PIPECONNECTWRAP|UDPSENDWRAP|QUERYWRAP|HTTPCLIENTREQUEST)$/
/** Operations that finish with a single callback. */
const ONCE =
  /^(FSREQCALLBACK|FSREQPROMISE|FILEHANDLECLOSEREQ|PROCESSWRAP|GETADDRINFOREQWRAP|GETNAMEINFOREQWRAP)$/
/**
 * Crypto jobs. `randomBytes(8)` and `randomBytes(8, callback)` use the same resource type, but only the
 * second call is asynchronous.
 */
const CRYPTO =
  /^(ARGON2|CHECKPRIME|CIPHER|DERIVEBITS|HASH|KEYEXPORT|KEYGEN|KEYPAIRGEN|PBKDF2|RANDOMBYTES|RANDOMPRIME|SCRYPT|SIGN|VERIFY)REQUEST$/
/** Recognizes Node's module loader in a stack trace. */
const LOADER = /node:internal\/modules\/esm\//
/** Long-lived resources that can emit events at any time, with their names for error messages. */
const EVENT_SOURCES: ReadonlyMap<string, string> = new Map([
  ['WORKER', 'a Worker'],
  ['MESSAGEPORT', 'a MessagePort or a Worker'],
  ['FSEVENTWRAP', 'fs.watch'],
  ['STATWATCHER', 'fs.watchFile'],
  ['UDPWRAP', 'a UDP socket'],
  ['SIGNALWRAP', 'listening for a signal'],
  ['TTYWRAP', 'a terminal'],
])
/** Matches the types of Node's built-in resources. */
const BUILT_IN = /^([A-Z][A-Z0-9]*|PROMISE|Timeout|Immediate|TickObject|Microtask)$/

/** Skips the async hook for promises, which saves time. Older Node versions ignore this option. */
const WITHOUT_PROMISES = { trackPromises: false }

/** Records the asynchronous work of each task until `disable` is called. */
export function watchNodeAsyncWork(): { disable(): unknown } {
  const owners = new Map<number, Task>()
  const sockets = new Map<number, Error>()
  const finish = (id: number): void => {
    if (!owners.has(id)) return
    owners.get(id)?.asyncWork.delete(id)
    owners.delete(id)
    if (owners.size > 0) return
    calledBack.disable()
    destroyed.disable()
  }
  const own = (id: number, task: Task): void => {
    owners.set(id, task)
    calledBack.enable()
  }
  // This hook is enabled only when needed, because Node calls it after every promise callback.
  const calledBack = createHook({ after: finish })
  // This hook is enabled only when needed, because it makes Node track every promise, which is slow.
  const destroyed = createHook({ destroy: finish })
  const begun = createHook({
    ...WITHOUT_PROMISES,
    init(id, type, trigger, resource: Any) {
      if (type === 'PROMISE' || type === 'TickObject') return
      const task = currentTask.getStore()
      if (task === undefined) return
      const note = (isInFlight: () => boolean): void => {
        task.asyncWork.set(id, { began: captureCallSite(`${type} started by task ${task.name}`), isInFlight })
      }
      if (type === 'Timeout')
        task.realTimer = captureCallSite(
          `a real timer from a function saved before the search, started by task ${task.name}`,
        )
      // Record the call site now. The socket connects later, when the user's code is no longer on the stack.
      else if (type === 'TCPWRAP' || type === 'PIPEWRAP')
        sockets.set(id, captureCallSite(`a connection started by task ${task.name}`))
      else if (NETWORK.test(type)) noteNetwork(task, type, resource, sockets.get(trigger))
      else if (EVENT_SOURCES.has(type)) {
        const began = captureCallSite(`${EVENT_SOURCES.get(type)} started by task ${task.name}`)
        if (type !== 'MESSAGEPORT' || !LOADER.test(began.stack ?? '')) task.eventSource = began
        else {
          // Node opens one port for each request to the loader thread, and closes it after the reply.
          task.asyncWork.set(id, {
            began: captureCallSite(`import() by task ${task.name}`),
            isInFlight: () => true,
          })
          own(id, task)
          destroyed.enable()
        }
      }
      // A zlib handle is reused for many chunks. It has a `buffer` only while it processes a chunk.
      else if (type === 'ZLIB') note(() => resource.buffer != null)
      else if (CRYPTO.test(type)) {
        const { run } = resource
        resource.run = (): unknown => {
          const answer = run.call(resource)
          if (Array.isArray(answer)) return answer
          note(() => true)
          own(id, task)
          return answer
        }
      } else if (ONCE.test(type) || isNative(type, resource)) {
        note(() => true)
        own(id, task)
        destroyed.enable()
      }
    },
  }).enable()
  return {
    disable() {
      begun.disable()
      calledBack.disable()
      destroyed.disable()
    },
  }
}

/** True for thread pool work of a native addon such as bcrypt. Addons choose their own type names. */
function isNative(type: string, resource: Any): boolean {
  return !BUILT_IN.test(type) && !(resource instanceof AsyncResource)
}

/**
 * Records a network operation as uncontrolled, unless it goes to a server in this process. The port of a new
 * TCP connection is not set yet, so it is checked later.
 */
function noteNetwork(task: Task, type: string, resource: Any, socket: Error | undefined): void {
  const began = socket ?? captureCallSite(`${type} started by task ${task.name}`)
  if (type === 'TCPCONNECTWRAP') task.connecting.push({ began, isHere: () => listensHere(resource.port) })
  else if (type !== 'HTTPCLIENTREQUEST' || !isControlledRequest(resource.req)) task.uncontrolled ??= began
}
