import { toolCommands } from '../../devtools/src/cli/index.ts'
import { commandSections } from '../../src/cli/commands.ts'

export const commands = [...toolCommands, ...Object.values(commandSections).flat()]
