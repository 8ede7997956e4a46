import { commandSections } from '../../src/cli/commands.ts'
import { toolCommands } from '../../src/cli/tool-commands.ts'

export const commands = [...toolCommands, ...Object.values(commandSections).flat()]
