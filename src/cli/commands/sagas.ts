import { hasUnsafeInteger } from '../../core/text/large-integers.ts'
import { plural } from '../../core/text/plural.ts'
import { checkUpgrade } from '../../work/operator/check-upgrade.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, listValue, textValue } from '../command.ts'
import { findConfig } from '../config.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { loadEnvFile } from '../read-text.ts'
import { indentStoredText } from '../terminal-text.ts'
import { ACCEPT_RISK, runAs, withAdmin } from '../with-admin.ts'
import { bulkOptions, findSelected } from '../work/filters.ts'
import { loadSagas } from '../work/load-module.ts'
import { actOnOneItem, bulkCommand, listCommand, purgeWork, showItem } from '../work/shared-commands.ts'

const list = listCommand('saga', [
  { line: 'holdfast sagas list --store sqlite:shop.db', does: 'list the first 50 sagas' },
  { line: 'holdfast sagas list --state stuck --json', does: 'list the sagas that need an operator, as JSON' },
])

const showCommand: Command = {
  name: 'sagas show',
  summary: "show a saga's timeline, and why it is in its current state",
  positionals: ['ID'],
  options: STORE_OPTIONS,
  examples: [
    {
      line: 'holdfast sagas show order-17 --store sqlite:shop.db',
      does: 'show steps, attempts, waits and compensations',
    },
  ],
  run: (invocation) => showItem(invocation, 'saga'),
}

const run = bulkCommand('saga', {
  name: 'sagas run',
  summary: 'start scheduled sagas now',
  request: () => ({ action: 'work.run' }),
  done: 'skipped the delay of',
  examples: [{ line: 'holdfast sagas run renewal-17', does: 'start one saga now' }],
})

const signalCommand: Command = {
  name: 'sagas signal',
  summary: 'send a signal to a saga',
  positionals: ['ID', 'NAME', 'JSON?'],
  options: STORE_OPTIONS,
  examples: [
    {
      line: 'holdfast sagas signal order-17 paid \'{"amount":12}\'',
      does: 'send the value that s.receive("paid") returns',
    },
  ],
  run(invocation) {
    const [id = '', name = '', json] = invocation.positionals
    const payload = json === undefined ? undefined : parseJson(json)
    return withAdmin(invocation, async (admin, store) => {
      await findSelected(store, 'sagas.signal', { ids: [id] }, 'saga')
      const { ids } = await runAs(invocation, admin, {
        action: 'sagas.signal',
        filter: { ids: [id] },
        name,
        payload,
      })
      const delivered = ids.length > 0
      return {
        exitCode: delivered ? EXIT.ok : EXIT.problem,
        text: [delivered ? `sent "${name}" to ${id}` : `${id} has finished: nothing was sent`],
        data: { id, delivered },
      }
    })
  },
}

const cancel = bulkCommand('saga', {
  name: 'sagas cancel',
  summary: 'stop sagas and compensate their steps, unless their pivot step has started',
  request: () => ({ action: 'work.cancel' }),
  done: 'requested the cancellation of',
  examples: [
    { line: 'holdfast sagas cancel order-17', does: 'cancel one saga' },
    {
      line: 'holdfast sagas cancel --name place-order --older-than 1h --dry-run',
      does: 'list the sagas that would be cancelled',
    },
  ],
})

const ACCEPT_REPEAT = {
  type: 'list',
  value: 'STEP',
  summary: 'let this step take effect a second time; needs an id, and can be repeated',
} as const

const retry = bulkCommand('saga', {
  name: 'sagas retry',
  summary: 'retry stuck and failed sagas, after you have fixed the cause',
  description: `A saga keeps its id and its signals. If it has a call that is still being retried, that call is tried now.
When a call is rerun, all later calls are discarded. If one of them has taken effect, the retry is rejected with an error that names the call.`,
  options: {
    from: {
      type: 'string',
      value: 'STEP',
      summary: 'the first step to rerun; default: the first that was compensated or has failed',
    },
    'accept-repeat': ACCEPT_REPEAT,
    'accept-risk': ACCEPT_RISK,
  },
  request: (invocation) => ({
    action: 'work.retry',
    from: textValue(invocation, 'from'),
    acceptRepeats: listValue(invocation, 'accept-repeat'),
  }),
  done: 'requested a retry of',
  examples: [
    { line: 'holdfast sagas retry order-17', does: 'retry one saga' },
    { line: 'holdfast sagas retry --all --dry-run', does: 'list the sagas that would be retried' },
    {
      line: 'holdfast sagas retry order-17 --from label --accept-repeat label',
      does: 'keep the steps before "label", and print a second label',
    },
  ],
})

const NAME_EFFECTS = {
  type: 'boolean',
  summary: 'list the effects that may be repeated or left in place, without changing anything',
} as const

const skipCommand: Command = {
  name: 'sagas skip',
  summary: 'mark a failing call as done, or abandon one that was not awaited, and resume the saga',
  description: `The step, compensation or confirm does not run again, so do its work by hand first.
To correct the result of a skipped step, skip it again.
If the saga returned without awaiting some calls, this abandons all of them, or only the one that --step names.`,
  positionals: ['ID'],
  options: {
    ...STORE_OPTIONS,
    'dry-run': NAME_EFFECTS,
    result: { type: 'string', value: 'JSON', summary: 'the result to record for the skipped step' },
    step: { type: 'string', value: 'STEP', summary: 'the call to skip or correct, if there are several' },
    'accept-repeat': ACCEPT_REPEAT,
    'accept-risk': ACCEPT_RISK,
  },
  examples: [{ line: 'holdfast sagas skip order-17', does: 'resume after you have made the refund by hand' }],
  run: (invocation) => {
    const text = textValue(invocation, 'result')
    const result = text === undefined ? undefined : parseJson(text)
    const step = textValue(invocation, 'step')
    const acceptRepeats = listValue(invocation, 'accept-repeat')
    return actOnOneItem(invocation, { action: 'work.skip', step, result, acceptRepeats }, 'skipped the call')
  },
}

const compensateCommand: Command = {
  name: 'sagas compensate',
  summary: 'compensate a stuck saga, even if it has passed its pivot',
  description:
    'The pivot and later steps have no compensation, so they keep their effects, which needs --accept-risk.',
  positionals: ['ID'],
  options: { ...STORE_OPTIONS, 'dry-run': NAME_EFFECTS, 'accept-risk': ACCEPT_RISK },
  examples: [
    { line: 'holdfast sagas compensate order-17', does: 'reverse all steps that have a compensation' },
  ],
  run: (invocation) => actOnOneItem(invocation, { action: 'work.compensate' }, 'compensation requested'),
}

const abandonCommand: Command = {
  name: 'sagas abandon',
  summary: 'terminate a saga and its children immediately, without compensating them',
  description:
    "This works without a worker or the saga's code. All effects remain, which needs --accept-risk, and you have to undo them manually.",
  positionals: ['ID'],
  options: { ...STORE_OPTIONS, 'dry-run': NAME_EFFECTS, 'accept-risk': ACCEPT_RISK },
  examples: [
    {
      line: 'holdfast sagas abandon order-17',
      does: 'abandon a saga, or list the effects that would remain',
    },
  ],
  run: (invocation) => actOnOneItem(invocation, { action: 'work.abandon' }, 'abandoned'),
}

const purgeCommand: Command = {
  name: 'sagas purge',
  summary: 'delete finished sagas and their journals',
  positionals: ['ID...?'],
  options: bulkOptions('saga'),
  examples: [
    { line: 'holdfast sagas purge --older-than 30d --dry-run', does: 'count the matches first' },
    {
      line: 'holdfast sagas purge --state completed --older-than 7d',
      does: 'delete only sagas that succeeded',
    },
  ],
  run: (invocation) => purgeWork(invocation, 'saga'),
}

const checkUpgradeCommand: Command = {
  name: 'sagas check-upgrade',
  summary: 'replay stored sagas against new code, and list the incompatible ones',
  description: 'Runs no steps and writes nothing. Exits with 1 if the new code would break a saga.',
  options: {
    ...STORE_OPTIONS,
    module: {
      type: 'string',
      value: 'FILE',
      summary:
        'the module (JavaScript or TypeScript) that exports the new sagas; default: holdfast.config.ts',
    },
  },
  examples: [
    {
      line: 'holdfast sagas check-upgrade --module ./dist/sagas.js',
      does: 'check the new code before you deploy it',
    },
  ],
  async run(invocation) {
    const module = textValue(invocation, 'module')
    const path = module ?? findConfig(invocation)
    if (path === undefined) throw usageError('there is no holdfast.config.ts, so pass --module FILE')
    if (module === undefined) loadEnvFile()
    const definitions = await loadSagas(path, textValue(invocation, 'shard'))
    return withStore(invocation, async ({ store }) => {
      let jobs = 0
      const report = await checkUpgrade(store, definitions, () => jobs++)
      const replayed = plural(report.checked - jobs, 'saga') + (jobs > 0 ? ` and ${plural(jobs, 'job')}` : '')
      const text = [
        ...report.problems.flatMap((p) => [
          `${p.id} (${p.name}), ${p.state}`,
          ...indentStoredText(p.problem),
          '',
        ]),
        `${replayed} replayed, ${report.problems.length} would break`,
      ]
      return { exitCode: report.problems.length > 0 ? EXIT.problem : EXIT.ok, text, data: report }
    })
  },
}

export const sagaCommands: readonly Command[] = [
  list,
  showCommand,
  run,
  signalCommand,
  cancel,
  retry,
  skipCommand,
  compensateCommand,
  abandonCommand,
  purgeCommand,
  checkUpgradeCommand,
]

function parseJson(text: string): unknown {
  if (hasUnsafeInteger(text))
    throw usageError('an integer beyond 2^53 would be rounded; write it as a string')
  try {
    return JSON.parse(text)
  } catch {
    throw usageError(`"${text}" is not valid JSON`)
  }
}
