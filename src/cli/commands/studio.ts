import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type ResolvedAdmin, STATEMENT_TIMEOUT_MS } from '../../admin/options.ts'
import type { Locks } from '../../concurrency/lock/locks.ts'
import { errorText } from '../../core/errors/error-text.ts'
import { deferred } from '../../core/time/deferred.ts'
import type { NamedStores, Store } from '../../store/store.ts'
import { localStudio } from '../../studio/local.ts'
import { actorOf } from '../actor.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report, textValue } from '../command.ts'
import { selectedStore, withConfig } from '../config.ts'
import { withLocks } from '../locks/open-locks.ts'
import { checkStore, configFile, describeDatabase, STORE_OPTIONS, withStore } from '../open-store.ts'
import { withParticipants } from '../participants.ts'
import { terminalText } from '../terminal-text.ts'
import { wholeNumber } from '../whole-number.ts'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const

export const studioCommand: Command = {
  name: 'studio',
  summary: 'serve a web dashboard for inspecting and repairing background work',
  description: [
    'Listens on 127.0.0.1 and prints a single-use sign-in link. Runs until SIGINT or SIGTERM.',
    'To recover two-phase transactions, name their participants as NAME=postgres://…',
  ].join('\n'),
  positionals: ['PARTICIPANT...?'],
  options: {
    port: { type: 'string', value: 'PORT', summary: 'the port to listen on; default: a free port' },
    'read-only': { type: 'boolean', summary: 'disable all actions' },
    locks: {
      type: 'string',
      value: 'URL',
      summary:
        'locks in Redis, etcd or ZooKeeper; default: the HOLDFAST_LOCKS environment variable, or else the store',
    },
    'locks-prefix': {
      type: 'string',
      value: 'TEXT',
      summary: 'the key prefix (Redis, etcd) or root node (ZooKeeper) for --locks',
    },
    ...STORE_OPTIONS,
  },
  examples: [
    { line: 'holdfast studio --store sqlite:shop.db', does: 'start the studio and print its URL' },
    {
      line: 'holdfast studio --read-only --port 4700',
      does: 'use a fixed port for an SSH tunnel; the store comes from HOLDFAST_STORE',
    },
  ],
  run(invocation) {
    const port = wholeNumber(invocation, 'port', { min: 0, max: 65_535 }) ?? 0
    return withParticipants(invocation, invocation.positionals, (stores) => {
      const participants = invocation.positionals.length === 0 ? undefined : stores
      return withOutsideLocks(invocation, (locks) =>
        withStores(invocation, (stores) =>
          serveUntilSignal(invocation, stores, port, { locks, participants }),
        ),
      )
    })
  },
}

/** Does not connect to the stores of `createShards`, because some may be down. */
function withStores<T>(invocation: Invocation, use: (stores: Store | NamedStores) => Promise<T>): Promise<T> {
  const file = configFile(invocation)
  if (file === undefined) return withStore(invocation, ({ store }) => use(store), { maxPool: 5 })
  return withConfig(file, async (config) => {
    const { shards } = config
    if (shards && textValue(invocation, 'shard') === undefined) return use(() => shards.stores())
    const opened = await describeDatabase(await selectedStore(invocation, config))
    return use((await checkStore(invocation, opened, {})).store)
  })
}

function withOutsideLocks<T>(invocation: Invocation, use: (locks?: Locks) => Promise<T>): Promise<T> {
  const values = { locks: textValue(invocation, 'locks'), prefix: textValue(invocation, 'locks-prefix') }
  if (values.locks ?? invocation.io.env.HOLDFAST_LOCKS) return withLocks({ ...invocation, values }, use)
  if (values.prefix !== undefined) throw usageError('--locks-prefix needs --locks')
  return use()
}

async function serveUntilSignal(
  invocation: Invocation,
  store: Store | NamedStores,
  port: number,
  options: Pick<ResolvedAdmin, 'locks' | 'participants'>,
): Promise<Report> {
  const print = (purpose: string, token: string): void => {
    const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}/#token=${token}`
    invocation.io.err(terminalText([`${purpose}: ${address}`], invocation.io))
  }
  const { listener, firstToken } = localStudio(store, {
    ...options,
    statementTimeoutMs: STATEMENT_TIMEOUT_MS,
    actor: actorOf(invocation, 'studio'),
    readOnly: hasFlag(invocation, 'read-only'),
    onToken: (token) => print('signed in; for another browser', token),
  })
  const inFlight = new Set<Promise<unknown>>()
  const server = createServer((request, response) => {
    if (!server.listening) return void response.destroy()
    const replied: Promise<unknown> = new Promise((resolve) => response.once('close', resolve)).then(() =>
      inFlight.delete(replied),
    )
    inFlight.add(replied)
    listener(request, response)
  })
  await once(server.listen(port, '127.0.0.1'), 'listening').catch((cause) => {
    throw usageError(`cannot listen on port ${port}: ${errorText(cause)}`, { cause })
  })

  const signalled = deferred<unknown>()
  for (const name of SIGNALS) process.on(name, signalled.resolve)
  print('open the studio (the link works once)', firstToken)
  await signalled.promise
  // A second signal ends the process immediately.
  for (const name of SIGNALS) process.off(name, signalled.resolve)
  server.close()
  await Promise.all(inFlight)
  server.closeAllConnections()
  return { exitCode: EXIT.ok, text: ['stopped'], data: {} }
}
