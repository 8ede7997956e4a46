import { errorText } from '../core/errors/error-text.ts'
import { CliError } from './cli-error.ts'
import { type Command, EXIT } from './command.ts'

export type ImportTools = () => Promise<{ readonly toolCommands: readonly Command[] }>

/** Lets the overview list the tools without loading them. A test compares these lines with the commands. */
export const TOOL_SUMMARIES: Readonly<Record<string, string>> = {
  hunt: 'record your tests, and find race conditions and requests that a crash leaves half done',
  race: 'run your functions in every interleaving, and show the one that fails',
}

/**
 * The module name is kept in a constant instead of in the `import`, so that this package compiles before the
 * tools do, and bundlers leave them out.
 */
const TOOLS = 'holdfast-devtools/cli'

export const importToolCommands: ImportTools = () => import(TOOLS)

/** @throws CliError with the install line if the package of the tools is not installed */
export async function loadTool(name: string, importTools: ImportTools): Promise<Command> {
  const { toolCommands } = await importTools().catch((cause: unknown) => {
    if (!isPackageMissing(cause)) throw unloadable(errorText(cause), cause)
    throw new CliError(
      'DEVTOOLS_MISSING',
      EXIT.unreachable,
      `"${name}" needs the package holdfast-devtools: run "npm install --save-dev holdfast-devtools"`,
      {
        cause,
        hint: 'Until it is published, install its tarball as node_modules/holdfast/docs/get-started/install.md shows.',
      },
    )
  })
  const command = toolCommands.find((tool) => tool.name === name)
  if (command === undefined) throw unloadable(`it has no command "${name}"`)
  return command
}

/** Uses exit code 2, because 1 means that a tool found a fault. */
function unloadable(reason: string, cause?: unknown): CliError {
  return new CliError(
    'MODULE_UNREADABLE',
    EXIT.unreachable,
    `holdfast-devtools cannot be loaded: ${reason}`,
    { cause },
  )
}

/**
 * Distinguishes a missing tools package from a missing dependency of it, which has the same error code and
 * mentions the package only in a path.
 */
function isPackageMissing(error: unknown): boolean {
  const { code, message } = (error ?? {}) as { code?: unknown; message?: unknown }
  return (
    code === 'ERR_MODULE_NOT_FOUND' && String(message).startsWith("Cannot find package 'holdfast-devtools' ")
  )
}
