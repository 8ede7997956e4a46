import { audited } from '../../admin/actions/audit.ts'
import { readRoute, resetRoute } from '../../messaging/queue/route.ts'
import { actorOf } from '../actor.ts'
import { type Command, EXIT, hasFlag } from '../command.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'

export const routeCommand: Command = {
  name: 'route',
  summary: 'show whether messages travel through the database or a broker',
  description: [
    'Workers that have a broker switch the route automatically. Use --reset to stop using that broker. First let the',
    'consumers finish the messages on the broker, because they stay there. Then stop the workers that have',
    'the broker, because they would change the route again.',
  ].join('\n'),
  options: {
    ...STORE_OPTIONS,
    reset: { type: 'boolean', summary: 'route messages through the database queue again' },
  },
  examples: [
    { line: 'holdfast route', does: 'show the route' },
    { line: 'holdfast route --reset', does: 'stop using a broker, or prepare to switch to another one' },
  ],
  run: (invocation) =>
    withStore(
      invocation,
      async ({ store, label }) => {
        const before = await readRoute(store)
        const isReset = before !== null && hasFlag(invocation, 'reset')
        if (isReset) {
          const entry = { actor: actorOf(invocation), action: 'route.reset', item: before, filter: {} }
          await audited(
            store,
            entry,
            () => resetRoute(store),
            () => 'done',
          )
        }
        const broker = isReset ? null : before
        const route = broker === null ? 'the queue in the database' : `the broker "${broker}"`
        return {
          exitCode: EXIT.ok,
          text: [`${label}: messages travel through ${route}`],
          data: { store: label, broker },
        }
      },
      { isNamed: true },
    ),
}
