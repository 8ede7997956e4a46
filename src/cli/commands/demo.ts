import { CliError } from '../cli-error.ts'
import { EXIT, type ForeignCommand } from '../command.ts'
import type { Io } from '../io.ts'

interface DemoModule {
  main(argv: readonly string[], io: Io): Promise<number>
}

/** The food-delivery system, which reads its own options. It exists in a checkout only, not in the package. */
export const demo: ForeignCommand = {
  name: 'demo',
  summary: 'in a checkout: run four services under faults, without and with Holdfast',

  async runForeign(argv, io) {
    let example: DemoModule
    try {
      example = (await import(
        new URL('../../examples/food-delivery/main.js', import.meta.url).href
      )) as DemoModule
    } catch (cause) {
      throw new CliError(
        'DEMO_MISSING',
        EXIT.problem,
        'the demo is not part of the package: run "npm ci && npm start" in a checkout of Holdfast',
        {
          cause,
        },
      )
    }
    return example.main(argv, io)
  },
}
