/**
 * Data that a task sends over a connection that was open before the search, to a cache or to a database with an unknown
 * driver. Nothing here decides when the other side acts, so the task waits for an answer, and the report names the server.
 */
import { Socket } from 'node:net'
import { beginning } from './errors.ts'
import { listensHere } from './intercept-http.ts'
import { currentTask, type Task } from './task.ts'
import { realNow } from './virtual.ts'

/** Data without an answer after this is a message that expects none, such as a metric. */
const ANSWER_MS = 100

/** Watches until the returned function is called. */
export function watchOutsideTraffic(): () => void {
  const { write } = Socket.prototype
  Socket.prototype.write = function watchedWrite(this: Socket, ...args: unknown[]) {
    const task = currentTask.getStore()
    if (task !== undefined && !isGoverned(this)) note(task, this)
    return Reflect.apply(write, this, args)
  } as typeof write
  // Socket only inherits it, but `delete` would make V8 discard the optimized code of the driver after each search.
  return () => {
    Socket.prototype.write = write
  }
}

/** Standard output, and both ends of a connection to a server of this process, whose handlers run as tasks. */
function isGoverned(socket: Socket): boolean {
  const { _type: type, localPort, remotePort, connecting } = socket as Socket & { readonly _type?: string }
  if (type !== undefined || connecting) return true
  return [localPort, remotePort].some((port) => port !== undefined && listensHere(port))
}

function note(task: Task, socket: Socket): void {
  const { remoteAddress, remotePort, bytesRead } = socket
  const server = remoteAddress === undefined ? 'a local socket' : `${remoteAddress}:${remotePort}`
  task.outside.add(server)
  const sentAt = realNow()
  task.exchanges.add({
    began: beginning(`data for ${server} sent by task ${task.name}`),
    isMoving: () => socket.bytesRead === bytesRead && !socket.destroyed && realNow() - sentAt < ANSWER_MS,
  })
}
