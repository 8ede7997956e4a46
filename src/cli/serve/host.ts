import type { ServeHost } from '../../serve/host.ts'
import { parseLocksAddress } from '../locks/locks-address.ts'
import { openLockEngine } from '../locks/open-locks.ts'
import { readText } from '../read-text.ts'
import { brokerFactory } from './open-broker.ts'

export const host: ServeHost = {
  readText,
  openLocks: (url) => openLockEngine(parseLocksAddress(url, 'locks')),
  brokerFactory,
}
