import type { MessageState, WaitingMessage } from '../../admin/model/messages.ts'
import { printAge } from '../../core/text/print-age.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type OptionSpec, textValue } from '../command.ts'
import { printCauses } from '../error-text.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { indentStoredText } from '../terminal-text.ts'
import { readLimit } from '../whole-number.ts'
import { ACCEPT_RISK, changeCommand, DRY_RUN, withAdmin } from '../with-admin.ts'

const FILTERS: Readonly<Record<string, OptionSpec>> = {
  source: {
    type: 'string',
    value: 'NAME',
    summary: 'filter by outbox (outbox/default) or consumer group (inbox/kitchen)',
  },
  topic: { type: 'string', value: 'TOPIC', summary: 'filter by topic' },
  key: { type: 'string', value: 'KEY', summary: 'filter by message key' },
}

function readFilter(invocation: Invocation): Partial<Record<'source' | 'topic' | 'key', string>> {
  return Object.fromEntries(
    Object.keys(FILTERS).flatMap((name) =>
      name in invocation.values ? [[name, textValue(invocation, name)]] : [],
    ),
  )
}

export function printMessage(
  { state, source, topic, key, messageId, sinceMs, why }: WaitingMessage,
  nowMs: number,
): string[] {
  return [
    `${topic}  ${key ?? messageId}  ${state} in ${source} for ${printAge(Math.max(0, nowMs - sinceMs))}`,
    `  ${why}`,
  ]
}

const listCommand: Command = {
  name: 'messages list',
  summary: 'list pending messages, and why they are waiting',
  options: {
    ...STORE_OPTIONS,
    ...FILTERS,
    state: {
      type: 'string',
      value: 'STATE',
      summary: 'parked (the default), blocked, queued, ready or delayed',
    },
    limit: { type: 'string', value: 'N', summary: 'show at most N messages; default 50, at most 200' },
    details: { type: 'boolean', summary: 'also show each payload and error' },
  },
  examples: [{ line: 'holdfast messages list --key order-17 --details', does: 'see why a key is blocked' }],
  run: (invocation) =>
    withAdmin(invocation, async (admin) => {
      const state = (textValue(invocation, 'state') ?? 'parked') as MessageState
      const page = await admin.messages({
        filter: { ...readFilter(invocation), state },
        limit: readLimit(invocation, 50),
      })
      const [text, messages]: [string[], WaitingMessage[]] = [[], []]
      for (const item of page?.items ?? []) {
        const details = hasFlag(invocation, 'details') ? await admin.message(item.id) : null
        messages.push(details ?? item)
        text.push(...printMessage(item, page?.nowMs ?? 0))
        if (details) text.push(...indentStoredText(details.payload.text ?? 'too large to show'))
        if (details?.error) text.push(...printCauses(details.error))
      }
      if (page?.note) text.push(page.note)
      return {
        exitCode: EXIT.ok,
        text: text.length === 0 ? [`no ${state} messages`] : text,
        data: { messages, total: page?.total },
      }
    }),
}

function acting(verb: 'retry' | 'give-up', summary: string, done: string): Command {
  return {
    name: `messages ${verb}`,
    summary,
    options: {
      ...STORE_OPTIONS,
      ...FILTERS,
      all: { type: 'boolean', summary: 'select all failing messages; required if you pass no filter' },
      ...(verb === 'give-up' && { 'accept-risk': ACCEPT_RISK }),
      'dry-run': DRY_RUN,
    },
    examples: [
      { line: `holdfast messages ${verb} --key order-17`, does: 'act on the message that blocks this key' },
    ],
    run(invocation) {
      const filter = readFilter(invocation)
      const all = hasFlag(invocation, 'all')
      if (all === Object.keys(filter).length > 0)
        throw usageError('pass either --source, --topic or --key, or --all')
      return changeCommand(
        invocation,
        { action: `messages.${verb}`, filter: all ? { all } : filter },
        done,
        'failing message',
      )
    },
  }
}

export const messageCommands: readonly Command[] = [
  listCommand,
  acting('retry', 'retry failing messages now, skipping the delay', 'requested a retry of'),
  acting(
    'give-up',
    'move failing messages to the dead letters, to unblock their keys',
    'requested a dead letter for',
  ),
]
