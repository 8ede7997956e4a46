// biome-ignore-all lint/suspicious/noUnsafeDeclarationMerging: NestJS injects by class

import type { ManagedOutbox } from '../../messaging/managed-outbox.ts'
import type { Topics } from '../../messaging/topics.ts'
import type { Store } from '../../store/index.ts'

/** Injects the outbox: `constructor(private readonly outbox: HoldfastOutbox<typeof topics>)`. */
// biome-ignore lint/correctness/noUnusedVariables: the interface uses T
export abstract class HoldfastOutbox<T extends Topics = Topics> {}
export interface HoldfastOutbox<T extends Topics = Topics> extends ManagedOutbox<T> {}

/** Injects the store. */
export abstract class HoldfastStore {}
export interface HoldfastStore extends Store {}
