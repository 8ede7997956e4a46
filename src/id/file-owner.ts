/**
 * Ensures that a file has at most one owner among the threads, processes and containers of a machine.
 *
 * Node has no flock, and a process id in a lock file can be reused after kill -9 or in another container. So
 * the owner listens on a unix socket, which the kernel closes when the process ends. `connect` succeeds while
 * the owner exists, even if it is suspended or busy.
 *
 * A closed socket leaves its file behind, and two processes could both replace that file. The socket files
 * are therefore numbered (`FILE.owner.1`, `FILE.owner.2`, …). To become the owner, a process creates the next
 * number with `link`, which fails if the file exists. It then lists the folder again and withdraws if it
 * finds a higher number. The highest file is never removed, so even a delayed process finds it.
 */

import { randomUUID } from 'node:crypto'
import {
  constants,
  type FileHandle,
  link,
  lstat,
  open,
  readdir,
  realpath,
  rm,
  statfs,
} from 'node:fs/promises'
import net from 'node:net'
import { basename, dirname, join } from 'node:path'
import { failpoint } from '../core/diagnostics/failpoint.ts'
import { HoldfastError } from '../core/errors/errors.ts'

interface FileOwner {
  release(): Promise<void>
}

/**
 * Becomes the only owner of `path`, whose folder must exist.
 * @throws ID_IN_USE if another owner is running
 * @throws UNSUPPORTED on Windows, and on network file systems because other machines cannot reach the socket
 * @throws a system error if the folder is not writable
 */
export async function ownFile(path: string): Promise<FileOwner> {
  if (process.platform === 'win32')
    throw new HoldfastError('UNSUPPORTED', {
      reason: 'id state files need unix sockets; on Windows pass hf to createIdGenerator instead',
    })
  const folder = await realpath(dirname(path))
  await refuseNetworkFolder(folder)
  const sockets = new OwnerSockets(await open(folder, constants.O_RDONLY), folder, `${basename(path)}.owner.`)
  const temporary = `${basename(path)}.${randomUUID().slice(0, 8)}.socket`
  try {
    const server = await listen(sockets.socketPath(temporary))
    try {
      const mine = await sockets.take(temporary)
      await rm(join(folder, temporary), { force: true })
      await sockets.removeBelow(mine)
      return { release: () => end(server, sockets) }
    } catch (error) {
      await rm(join(folder, temporary), { force: true })
      await end(server, undefined)
      throw error
    }
  } catch (error) {
    await sockets.close()
    throw error
  }
}

/** Returns true if an owner of `path` is running. */
export async function isOwned(path: string): Promise<boolean> {
  const folder = await realpath(dirname(path))
  const sockets = new OwnerSockets(await open(folder, constants.O_RDONLY), folder, `${basename(path)}.owner.`)
  try {
    const highest = await sockets.highest()
    return highest > 0 && (await sockets.isAlive(highest))
  } finally {
    await sockets.close()
  }
}

class OwnerSockets {
  readonly #handle: FileHandle
  readonly #folder: string
  readonly #name: string

  constructor(handle: FileHandle, folder: string, name: string) {
    this.#handle = handle
    this.#folder = folder
    this.#name = name
  }

  /** A socket path has at most 103 bytes on macOS. On Linux, longer ones go through the folder's descriptor. */
  socketPath(name: string): string {
    const path = join(this.#folder, name)
    if (Buffer.byteLength(path) <= 103) return path
    if (process.platform !== 'linux') throw new Error('the path is too long for a socket; use a shorter one')
    return `/proc/self/fd/${this.#handle.fd}/${name}`
  }

  async highest(): Promise<number> {
    const names = await readdir(this.#folder)
    return Math.max(
      0,
      ...names.filter((name) => name.startsWith(this.#name)).map((name) => this.#numberOf(name)),
    )
  }

  /** Does not follow a symbolic link, because the link could point to the socket of another service. */
  async isAlive(number: number): Promise<boolean> {
    const path = this.socketPath(`${this.#name}${number}`)
    const found = await lstat(path).catch(() => undefined)
    return found?.isSocket() !== false && isListening(path)
  }

  async take(temporary: string): Promise<number> {
    for (let attempt = 0; attempt < 100; attempt++) {
      const highest = await this.highest()
      if (highest > 0 && (await this.isAlive(highest))) throw inUse(join(this.#folder, this.#name))
      await failpoint('id.owner.found-dead')
      const mine = highest + 1
      try {
        await link(join(this.#folder, temporary), join(this.#folder, `${this.#name}${mine}`))
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'EEXIST') continue
        throw error
      }
      if ((await this.highest()) === mine) return mine
      await rm(join(this.#folder, `${this.#name}${mine}`), { force: true }) // another candidate won
    }
    throw inUse(join(this.#folder, this.#name))
  }

  async removeBelow(mine: number): Promise<void> {
    for (const name of await readdir(this.#folder)) {
      const number = name.startsWith(this.#name) ? this.#numberOf(name) : mine
      if (number < mine) await rm(join(this.#folder, name), { force: true })
    }
  }

  close(): Promise<void> {
    return this.#handle.close()
  }

  #numberOf(name: string): number {
    const rest = name.slice(this.#name.length)
    return /^[1-9][0-9]{0,14}$/.test(rest) ? Number(rest) : 0
  }
}

function inUse(what: string): HoldfastError<'ID_IN_USE'> {
  return new HoldfastError('ID_IN_USE', {
    reason: `another running generator owns ${what.replace(/\.owner\.$/, '')}; give each generator its own file and instance`,
  })
}

function listen(path: string): Promise<net.Server> {
  return new Promise((resolve, reject) => {
    const server = net.createServer((socket) => socket.destroy())
    server.once('error', reject)
    server.listen(path, () => {
      server.off('error', reject)
      server.on('error', () => {})
      server.unref()
      resolve(server)
    })
  })
}

/** Returns false only if it is certain that no process listens. */
function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect(path)
    const answer = (alive: boolean): void => {
      socket.destroy()
      resolve(alive)
    }
    socket.once('connect', () => answer(true))
    socket.once('error', (error: NodeJS.ErrnoException) =>
      answer(error.code !== 'ECONNREFUSED' && error.code !== 'ENOENT'),
    )
  })
}

async function end(server: net.Server, sockets: OwnerSockets | undefined): Promise<void> {
  await new Promise<void>((resolve) => server.close(() => resolve()))
  await sockets?.close()
}

/** The magic numbers of NFS, SMB (three variants), AFS, Ceph and 9p. @see statfs(2) */
const NETWORK = new Set([0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x5346414f, 0x00c36400, 0x01021997])

async function refuseNetworkFolder(folder: string): Promise<void> {
  if (process.platform !== 'linux') return
  const { type } = await statfs(folder)
  if (NETWORK.has(type >>> 0))
    throw new HoldfastError('UNSUPPORTED', {
      reason:
        `${folder} is on a network file system, where machines cannot see each other's generators; ` +
        'pass hf to createIdGenerator instead',
    })
}
