/** The IPC messages from parent to child: `start`, then any number of commands, then `stop`. */
export type ParentMessage<Config, Command> =
  | { readonly kind: 'start'; readonly config: Config }
  | { readonly kind: 'command'; readonly command: Command }
  | { readonly kind: 'stop' }

/** A child's IPC channel to its parent. */
export interface Parent<Command, Message> {
  send(message: Message): void
  /** Adds a listener for future commands. Earlier commands are not replayed. */
  onCommand(read: (command: Command) => void): void
}

/**
 * Runs the child's side of `Child`. `begin` receives the parent's configuration and returns a stop function.
 * The process exits if the parent sends `stop` or disconnects, or if starting or stopping fails.
 */
export function runAsChild<Config, Command, Message>(
  begin: (config: Config, parent: Parent<Command, Message>) => Promise<() => Promise<void>>,
): void {
  type Incoming = ParentMessage<Config, Command>
  const parent: Parent<Command, Message> = {
    send(message) {
      if (process.connected) process.send?.(message, undefined, {}, () => {})
    },
    onCommand(read) {
      process.on('message', (message: Incoming) => {
        if (message.kind === 'command') read(message.command)
      })
    },
  }
  process.on('disconnect', () => process.exit(0))
  // The parent handles Ctrl-C and then stops its children.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => {})
  let begun: Promise<() => Promise<void>> | undefined
  process.on('message', (message: Incoming) => {
    if (message.kind === 'start') {
      begun = begin(message.config, parent)
      begun.catch(fail)
    } else if (message.kind === 'stop') {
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
