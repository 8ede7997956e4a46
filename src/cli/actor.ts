import { hostname } from 'node:os'
import type { Invocation } from './command.ts'

/** Returns the operator's name for the audit log. It comes from the environment and is not authenticated. */
export function actorOf({ io: { env } }: Invocation, source = 'command line'): string {
  return `${env.SUDO_USER ?? env.USER ?? env.USERNAME ?? 'unknown'}@${hostname()} (${source})`.slice(0, 200)
}
