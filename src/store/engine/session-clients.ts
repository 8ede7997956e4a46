import { sharedByCopies } from './shared-by-copies.ts'

/** The clients of `pg` that Holdfast has taken for its own sessions. A reader removes each when its pool hands it out again. */
export const sessionClients = sharedByCopies('sessionClients', () => new WeakSet<object>())
