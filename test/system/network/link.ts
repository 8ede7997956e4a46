/**
 * Drops packets in the kernel. A proxy cannot imitate that, because its own kernel still acknowledges every packet, so
 * connects succeed and keepalive never fails.
 *
 * A link is a loopback address that leads to every server on 127.0.0.1, like a NAT gateway. The application gets the
 * address of the link, while the test observes through 127.0.0.1.
 */
import { execFileSync } from 'node:child_process'
import { readlinkSync } from 'node:fs'

export interface Link {
  readonly host: string
  /** Returns the address that reaches the same server through this link. */
  to(address: string): string
  /** Drops all packets until `heal` is called. */
  cut(): void
  heal(): void
  /** Drops the packets of all existing connections forever. New connections work. */
  forget(): void
}

let links = 0

export function createLink(): Link {
  assertIsolated()
  const host = `127.1.0.${++links}`
  const table = `ip link_${links}`
  /** Each connection is marked with the generation in which it was opened. */
  let generation = 1
  // Packets are dropped on arrival, because the sender would get an error for a drop on its own side.
  function apply(fault = ''): void {
    const rules = `
      add table ${table}
      flush table ${table}
      table ${table} {
        chain translate {
          type nat hook output priority -100
          ip daddr ${host} dnat to 127.0.0.1
        }
        chain arrive {
          type filter hook input priority 0
          ct state invalid drop
          ct original ip daddr != ${host} accept
          ${fault}
          tcp flags & (syn | ack) == syn ct mark set ${generation}
          ct mark != ${generation} drop
        }
      }`
    execFileSync('nft', [rules])
  }
  apply()
  return {
    host,
    to: (address) => address.replace('127.0.0.1', host),
    cut: () => apply('drop'),
    heal: () => apply(),
    forget() {
      generation += 1
      apply()
    },
  }
}

/** Protects the firewall of the host. */
export function assertIsolated(): void {
  const host = process.env.HOLDFAST_TEST_HOST_NETWORK
  if (host === undefined || host === readlinkSync('/proc/self/ns/net'))
    throw new Error('these tests need a network namespace of their own; run them with ".ci/run network"')
}
