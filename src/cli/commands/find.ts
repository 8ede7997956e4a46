import type { Admin, FoundItems, RetainedEvent } from '../../admin/model.ts'
import { describePhase } from '../../participant/step.ts'
import { type Command, EXIT, type Report } from '../command.ts'
import { forEachGivenStore, SEVERAL_STORES_OPTIONS } from '../every-store.ts'
import { withStore } from '../open-store.ts'
import { commandAdmin } from '../with-admin.ts'
import { printMessage } from './messages.ts'

const EVENTS_MAX = 50

export const findCommand: Command = {
  name: 'find',
  summary: 'find jobs, sagas, their steps, events and locks by id, key or error',
  description: 'To follow an order through several services, pass --store once for each of their databases.',
  positionals: ['TEXT'],
  options: SEVERAL_STORES_OPTIONS,
  examples: [
    { line: 'holdfast find order-17', does: 'look up one order' },
    {
      line: 'holdfast find order-17 --store sqlite:orders.db --store sqlite:payments.db',
      does: 'follow it through two services',
    },
  ],
  run: (given) =>
    forEachGivenStore(given, (invocation, isOneOfSeveral) =>
      withStore(
        invocation,
        async ({ store, label }) => {
          const report = await search(commandAdmin(store), invocation.positionals[0] as string)
          if (!isOneOfSeveral) return report
          return { ...report, text: [label, ...report.text.map((line) => `  ${line}`)] }
        },
        { isNamed: isOneOfSeveral },
      ),
    ),
}

async function search(admin: Admin, key: string): Promise<Report> {
  const found = await admin.find(key)
  const events: RetainedEvent[] = []
  for (let page = await admin.events({ key }); page !== null;) {
    events.push(...page.items)
    page =
      page.next === null || events.length >= EVENTS_MAX ? null : await admin.events({ key, after: page.next })
  }
  const text = printFound(found, events)
  return {
    exitCode: EXIT.ok,
    text: [...(text.length === 0 ? ['nothing found'] : text), ...found.notes],
    data: { ...found, events },
  }
}

function printFound(found: FoundItems, events: readonly RetainedEvent[]): string[] {
  return [
    ...found.work.flatMap(({ id, type, name, state, why }) => [
      `${type} ${name}  ${id}  ${state}`,
      `  ${why}`,
    ]),
    ...found.steps.flatMap(({ sagaId, step, phase, outcome, reason, atMs }, i, all) => [
      ...(all[i - 1]?.sagaId === sagaId ? [] : [`calls from saga ${sagaId}`]),
      `  ${new Date(atMs).toISOString()}  ${describePhase(phase, step)}: ${outcome}${reason ? ` (${reason})` : ''}`,
    ]),
    ...found.deadLetters.flatMap(({ id, topic, reason }) => [
      `dead letter in ${topic}  ${id}`,
      `  ${reason}`,
    ]),
    ...found.messages.flatMap((message) => printMessage(message, found.nowMs)),
    ...events.flatMap(({ topic, publishedAtMs, consumers }) => [
      `event in ${topic}  ${new Date(publishedAtMs).toISOString()}`,
      `  ${consumers.map(({ group, state }) => `${group}: ${state}`).join(', ') || 'no consumer'}`,
    ]),
    ...found.locks.map(
      ({ name, holders }) => `lock ${name}  held by ${holders.map(({ holder }) => holder).join(', ')}`,
    ),
  ]
}
