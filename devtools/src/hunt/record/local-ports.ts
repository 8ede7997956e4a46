/**
 * Decides which addresses `--allow localhost` permits: the ports of this machine that began to listen after the hunt
 * started. The tests have probably started those servers. A port that listened before may be a tunnel to production.
 */
import programs from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'

/** The value of `--allow` that permits these ports. */
export const LOCALHOST = 'localhost'

export const LOOPBACK = /^(localhost|127\.\d+\.\d+\.\d+|::1?|\[::1?]|0\.0\.0\.0)$/

// Keep the original function. The Node adapter later replaces it by one that blocks the start of programs.
const { execFileSync } = programs
const LINUX_TABLES = ['/proc/net/tcp', '/proc/net/tcp6']

export class NewLocalPorts {
  readonly #earlier: readonly number[] | undefined
  readonly #admitted = new Set<number>()

  /** @param earlier the result of `listeningPorts` at the start of the hunt */
  constructor(earlier: readonly number[] | undefined) {
    this.#earlier = earlier
  }

  /**
   * True if `target` is a local port that started listening after the hunt began. The port must be listening now,
   * because a firewall or Docker can also forward a port to another machine without any listening socket.
   */
  has(target: string): boolean {
    const port = this.candidateOf(target)
    if (port === undefined) return false
    if (!this.#admitted.has(port) && listeningPorts()?.includes(port)) this.#admitted.add(port)
    return this.#admitted.has(port)
  }

  /** Returns the port number if `target` (`HOST:PORT`) is local and was not listening when the hunt started. */
  candidateOf(target: string): number | undefined {
    const [, host = '', port] = /^(.*):(\d+)$/.exec(target) ?? []
    return LOOPBACK.test(host) && this.#earlier?.includes(Number(port)) === false ? Number(port) : undefined
  }
}

/** Returns the listening TCP ports of this machine, or undefined if they cannot be listed. */
export function listeningPorts(): number[] | undefined {
  try {
    const tables = LINUX_TABLES.filter((file) => existsSync(file)).map((file) => readFileSync(file, 'utf8'))
    return tables.length > 0
      ? portsInProc(tables.join(''))
      : portsInNetstat(execFileSync('netstat', ['-an', '-p', 'tcp'], { encoding: 'utf8' }))
  } catch {
    return undefined
  }
}

/**
 * Parses the lines of Linux's `/proc/net/tcp`, such as `0: 0100007F:18EB 00000000:0000 0A …`. The numbers are
 * hexadecimal, and the state 0A means LISTEN.
 */
function portsInProc(text: string): number[] {
  return [...text.matchAll(/^ *\d+: \w+:(\w+) \S+ 0A /gm)].map(([, port = '']) => Number.parseInt(port, 16))
}

/** Parses the output of `netstat` on macOS, such as `tcp4 0 0 127.0.0.1.6379 *.* LISTEN`. */
export function portsInNetstat(text: string): number[] {
  return [...text.matchAll(/\.(\d+) +\S+ +LISTEN\b/g)].map(([, port]) => Number(port))
}
