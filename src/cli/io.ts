/** The output streams and the environment of a command. Tests replace them to record the output. */
export interface Io {
  out(text: string): void
  err(text: string): void
  /** True if the output is a terminal and `NO_COLOR` is not set. */
  readonly colour: boolean
  /** The width of the terminal. Undefined for a pipe or a file, whose lines are never wrapped. */
  readonly columns?: number | undefined
  readonly env: Readonly<Record<string, string | undefined>>
}

/** Returns the standard streams. The process exits quietly if a pipe closes, as with `| head -1`. */
export function processIo(): Io {
  for (const stream of [process.stdout, process.stderr]) {
    stream.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EPIPE') process.exit(process.exitCode ?? 0)
      throw error
    })
  }
  const { NO_COLOR } = process.env
  return {
    out: (text) => void process.stdout.write(text),
    err: (text) => void process.stderr.write(text),
    colour: process.stdout.isTTY === true && (NO_COLOR === undefined || NO_COLOR === ''),
    columns: process.stdout.isTTY ? process.stdout.columns || undefined : undefined,
    env: process.env,
  }
}
