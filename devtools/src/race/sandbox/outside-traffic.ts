/**
 * Detects data that a task sends over an already open connection, for example to a cache or through an
 * unsupported database driver. The scheduler cannot control when that server acts. It waits briefly for a
 * reply, and the report names the server as untested.
 */
import { Socket } from 'node:net'
import { captureCallSite } from '../scheduler/call-site.ts'
import { realNow } from '../scheduler/real-time.ts'
import { currentTask, type Task } from '../scheduler/task.ts'
import { listensHere } from './intercept-http.ts'

/** How long to wait for a reply. Some servers, such as metrics collectors, never send one. */
const ANSWER_MS = 100

/** Watches the tasks' socket writes until the returned function is called. */
export function watchOutsideTraffic(): () => void {
  const { write } = Socket.prototype
  Socket.prototype.write = function watchedWrite(this: Socket, ...args: unknown[]) {
    const task = currentTask.getStore()
    if (task !== undefined && !isExempt(this)) recordTraffic(task, this)
    return Reflect.apply(write, this, args)
  } as typeof write
  // Restore `write` by assignment. Deleting the patch would also work, because Socket inherits `write`, but
  // V8 would then deoptimize the driver.
  return () => {
    Socket.prototype.write = write
  }
}

/** True for standard streams, sockets that are still connecting, and connections within this process. */
function isExempt(socket: Socket): boolean {
  const { _type: type, localPort, remotePort, connecting } = socket as Socket & { readonly _type?: string }
  if (type !== undefined || connecting) return true
  return [localPort, remotePort].some((port) => port !== undefined && listensHere(port))
}

function recordTraffic(task: Task, socket: Socket): void {
  const { remoteAddress, remotePort, bytesRead } = socket
  const server = remoteAddress === undefined ? 'a local socket' : `${remoteAddress}:${remotePort}`
  task.outside.add(server)
  const sentAt = realNow()
  task.exchanges.add({
    began: captureCallSite(`data for ${server} sent by task ${task.name}`),
    isInTransit: () => socket.bytesRead === bytesRead && !socket.destroyed && realNow() - sentAt < ANSWER_MS,
  })
}
