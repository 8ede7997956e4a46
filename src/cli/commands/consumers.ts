import type { ActionReport, ConsumerFilter } from '../../admin/model.ts'
import { shellWord } from '../../core/text/shell-word.ts'
import { type Command, hasFlag, type Invocation, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { changeCommand, DRY_RUN } from '../with-admin.ts'

const CONSUMER_OPTIONS: Command['options'] = {
  ...STORE_OPTIONS,
  topic: { type: 'string', value: 'TOPIC', summary: 'only in this topic; default: in all topics' },
  'dry-run': DRY_RUN,
}

function consumerOf(invocation: Invocation): ConsumerFilter {
  const topic = textValue(invocation, 'topic')
  return { name: invocation.positionals[0] as string, ...(topic !== undefined && { topic }) }
}

export const consumerCommands: readonly Command[] = [
  {
    name: 'consumers rename',
    summary: 'rename a consumer without losing or repeating events',
    description:
      'Run this before you deploy the new name. Both names then refer to the same consumer. ' +
      'Seven days after the deploy, the old name stops being accepted.',
    positionals: ['NAME', 'NEW_NAME'],
    options: CONSUMER_OPTIONS,
    examples: [{ line: 'holdfast consumers rename points loyalty', does: 'prepare to deploy "loyalty"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        {
          action: 'consumers.rename',
          filter: consumerOf(invocation),
          to: invocation.positionals[1] as string,
        },
        'renamed',
        'consumer',
      ),
  },
  {
    name: 'consumers release',
    summary: "make a renamed consumer's old name available again",
    description:
      'Run this once no code uses the old name. Any code that uses it afterwards counts as a new consumer.',
    positionals: ['NAME'],
    options: CONSUMER_OPTIONS,
    examples: [{ line: 'holdfast consumers release points', does: 'let another consumer be named "points"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'consumers.release', filter: consumerOf(invocation) },
        'released',
        'former name',
      ),
  },
  {
    name: 'consumers take-over',
    summary: "take over another store's position on the broker",
    description:
      'Run it on a store that replaces another, after its consumer has reported GROUP_TAKEN. ' +
      "The other store's consumer then stops receiving events. Its retrying events and dead letters stay there, and must be finished there.",
    positionals: ['NAME'],
    options: CONSUMER_OPTIONS,
    examples: [{ line: 'holdfast consumers take-over notify', does: 'let a new database read as "notify"' }],
    run: (invocation) =>
      changeCommand(
        invocation,
        { action: 'consumers.take-over', filter: consumerOf(invocation) },
        'requested the takeover of',
        'consumer',
      ),
  },
  {
    name: 'consumers remove',
    summary: 'stop keeping events for a retired consumer',
    description:
      'Run this once no process runs the consumer. If you bring the consumer back, it does not handle any event twice.',
    positionals: ['NAME'],
    options: {
      ...CONSUMER_OPTIONS,
      'accept-risk': { type: 'boolean', summary: 'also delete waiting events and dead letters' },
      force: {
        type: 'boolean',
        summary: "also delete a group that another store reads from this store's queue",
      },
    },
    examples: [
      { line: 'holdfast consumers remove crm', does: 'remove a consumer for which nothing waits' },
      { line: 'holdfast consumers remove crm --force', does: 'delete the events of a retired service' },
    ],
    async run(invocation) {
      const filter = consumerOf(invocation)
      const request = { action: 'consumers.remove', filter, force: hasFlag(invocation, 'force') } as const
      const report = await changeCommand(invocation, request, 'removed', 'consumer')
      if (!(report.data as Pick<ActionReport, 'needsForce'>).needsForce) return report
      const topic = filter.topic === undefined ? '' : ` --topic=${shellWord(filter.topic)}`
      const advice = `if that service is retired, run "holdfast consumers remove ${shellWord(filter.name)} --force${topic}"`
      return { ...report, text: [...report.text, advice] }
    },
  },
]
