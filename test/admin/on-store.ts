/** The public functions for operators, for tests that have a store but no result of `holdfast(db)`. */

import type { IncomingMessage } from 'node:http'
import { hfOn } from '#support/on-store'
import {
  type AdminOptions,
  createAdmin,
  createStudio,
  type StudioOptions,
} from '../../src/api/entries/admin.ts'
import type { Store } from '../../src/store/store.ts'

export type OnStores<Options> = Omit<Options, 'participants'> & {
  readonly participants?: Readonly<Record<string, Store>> | undefined
}

export function adminOf(store: Store, options: OnStores<AdminOptions> = {}) {
  return createAdmin(hfOn(store), withParticipants(options))
}

export function studio<Request = IncomingMessage>(store: Store, options: OnStores<StudioOptions<Request>>) {
  return createStudio<Request>(hfOn(store), withParticipants(options))
}

function withParticipants<Options extends OnStores<object>>({ participants = {}, ...options }: Options) {
  const named = Object.entries(participants).map(([name, store]) => [name, hfOn(store)] as const)
  return { ...options, participants: Object.fromEntries(named) }
}
