/**
 * The contract suite that every saga participant must pass over HTTP, in any language. The service under test
 * needs two endpoints:
 *
 * - `GET <url>/accounts/<id>` returns `{ balance, held, applied }`. All values are zero for a new account.
 * - `POST <url>/step` is a step with the input `{ account, amount, outcome?: 'refuse' | 'fail' }`.
 *
 * | phase        | effect on the account                                            | result        |
 * | ------------ | ---------------------------------------------------------------- | ------------- |
 * | `do`         | adds `amount` to `balance`, and 1 to `applied`                   | `{ balance }` |
 * | `compensate` | reverses `do`                                                    | `{ balance }` |
 * | `try`        | adds `amount` to `held`                                          |               |
 * | `confirm`    | moves `amount` from `held` to `balance`, and adds 1 to `applied` | `{ balance }` |
 * | `cancel`     | reverses `try`                                                   |               |
 *
 * If `outcome` is set, the step must fail after these writes. For `refuse`, it refuses with the reason
 * `asked_to`. For `fail`, it raises an unexpected error.
 */
import { conformanceChecks } from './participant/checks.ts'
import { ConformanceClient } from './participant/client.ts'
import type { TestKit } from './test-kit.ts'

/** Registers the tests. Each uses a new saga and a new account, so they can share one service. */
export function describeParticipantContract(
  { describe, it }: Pick<TestKit, 'describe' | 'it'>,
  name: string,
  url: () => string,
): void {
  describe(`participant contract: ${name}`, () => {
    for (const check of conformanceChecks) it(check.name, () => check.run(new ConformanceClient(url())))
  })
}
