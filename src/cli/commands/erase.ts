import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, listValue, textValue } from '../command.ts'
import { STORE_OPTIONS } from '../open-store.ts'
import { DRY_RUN, runAs, withAdmin } from '../with-admin.ts'

export const eraseCommand: Command = {
  name: 'erase',
  summary: "erase one person's payloads, results and errors",
  description:
    'Ids and keys are kept, so that duplicates are still detected. Unfinished work, such as a dead letter, keeps its data and is listed; ' +
    'the command then exits with 1. Brokers and backups keep their copies.',
  options: {
    ...STORE_OPTIONS,
    subject: {
      type: 'string',
      value: 'SUBJECT',
      summary: 'erase the work, schedules and events whose `subject` option returned this value',
    },
    'message-key': { type: 'string', value: 'KEY', summary: 'erase the finished events with this key' },
    topic: { type: 'string', value: 'NAME', summary: 'with --message-key: only in this topic' },
    'work-id': {
      type: 'string',
      value: 'ID',
      summary: 'erase this job or other work item, with its children and messages',
    },
    'work-key': {
      type: 'string',
      value: 'KEY',
      summary: 'erase all work whose `key` option returned this value',
    },
    name: {
      type: 'list',
      value: 'NAME',
      summary: 'with --work-key: only this kind of work; can be repeated',
    },
    'once-scope': {
      type: 'string',
      value: 'SCOPE',
      summary: 'erase the results of `once` and `idempotent` in this scope',
    },
    'keep-once-scope': {
      type: 'string',
      value: 'SCOPE',
      summary: "with --subject: the scope that has the subject's name is not this person's",
    },
    'dry-run': DRY_RUN,
  },
  examples: [
    {
      line: 'holdfast erase --subject customer/7 --once-scope customer/7 --dry-run',
      does: 'list what would be erased',
    },
  ],
  run(invocation) {
    const keys = {
      subject: textValue(invocation, 'subject'),
      messageKey: textValue(invocation, 'message-key'),
      workId: textValue(invocation, 'work-id'),
      workKey: textValue(invocation, 'work-key'),
      onceScope: textValue(invocation, 'once-scope'),
    }
    if (Object.values(keys).every((key) => key === undefined))
      throw usageError('pass --subject, --message-key, --work-id, --work-key or --once-scope')
    return withAdmin(invocation, async (admin) => {
      const fields = Object.entries({
        ...keys,
        topic: textValue(invocation, 'topic'),
        name: listValue(invocation, 'name'),
        keepOnceScope: textValue(invocation, 'keep-once-scope'),
      })
      const filter = Object.fromEntries(fields.filter(([, value]) => value !== undefined))
      const { ids, skipped, warnings = [] } = await runAs(invocation, admin, { action: 'data.erase', filter })
      const dryRun = hasFlag(invocation, 'dry-run')
      const lines = [
        ...ids.map((id) => `${dryRun ? 'would erase' : 'erased'} ${id}`),
        ...skipped.map(({ id, reason }) => `kept ${id}: ${reason}`),
        ...warnings,
      ]
      return {
        exitCode: skipped.length > 0 ? EXIT.problem : EXIT.ok,
        text: lines.length > 0 ? lines : ['no stored data matches'],
        data: { ids, skipped, warnings, dryRun },
      }
    })
  },
}
