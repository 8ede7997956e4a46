import type { Io } from '../../src/cli/io.ts'
import { runCli } from '../../src/cli/run-cli.ts'
import type { CommandSources } from '../../src/cli/select-command.ts'

export interface Outcome {
  readonly code: number
  readonly out: string
  readonly err: string
  /** The object that `--json` printed. */
  // biome-ignore lint/suspicious/noExplicitAny: each command prints different JSON
  json(): any
}

/** Runs one command in this process and captures its output. With `columns`, it prints as it does in a terminal. */
export async function holdfast(
  argv: readonly string[],
  env: Io['env'] = {},
  sources: Partial<CommandSources> = {},
  columns?: number,
): Promise<Outcome> {
  let out = ''
  let err = ''
  const code = await runCli(
    argv,
    {
      out: (text) => {
        out += text
      },
      err: (text) => {
        err += text
      },
      colour: false,
      columns,
      env,
    },
    sources,
  )
  return { code, out, err, json: () => JSON.parse(out) }
}
