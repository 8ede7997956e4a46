/** The IPC messages from parent to child: `start`, then any number of commands, then `stop`. */
export type ToProgram<Config, Order> =
  | { readonly kind: 'start'; readonly config: Config }
  | { readonly kind: 'order'; readonly order: Order }
  | { readonly kind: 'stop' }

/** A child's IPC channel to its parent. */
export interface Parent<Order, Message> {
  tell(message: Message): void
  /** Adds a listener for future commands. Earlier commands are not replayed. */
  onOrder(read: (order: Order) => void): void
}

/**
 * Runs the child's side of `Child`. `begin` receives the parent's configuration and returns a stop function.
 * The process exits if the parent sends `stop` or disconnects, or if starting or stopping fails.
 */
export function runAsChild<Config, Order, Message>(
  begin: (config: Config, parent: Parent<Order, Message>) => Promise<() => Promise<void>>,
): void {
  type Told = ToProgram<Config, Order>
  const parent: Parent<Order, Message> = {
    tell(message) {
      if (process.connected) process.send?.(message, undefined, {}, () => {})
    },
    onOrder(read) {
      process.on('message', (told: Told) => {
        if (told.kind === 'order') read(told.order)
      })
    },
  }
  process.on('disconnect', () => process.exit(0))
  // The parent handles Ctrl-C and then stops its children.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => {})
  let begun: Promise<() => Promise<void>> | undefined
  process.on('message', (told: Told) => {
    if (told.kind === 'start') {
      begun = begin(told.config, parent)
      begun.catch(fail)
    } else if (told.kind === 'stop') {
      end(begun).catch(fail)
    }
  })
}

async function end(begun: Promise<() => Promise<void>> | undefined): Promise<void> {
  const stop = await begun
  await stop?.()
  process.exit(0)
}

function fail(error: unknown): void {
  process.stderr.write(`${(error as Error).stack}\n`)
  process.exit(1)
}
