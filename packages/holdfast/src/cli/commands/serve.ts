import { readFileSync } from 'node:fs'
import { messageOf } from '../../core/errors/thrown.ts'
import { deferred } from '../../core/time/deferred.ts'
import type { ThriftServerOptions } from '../../integrations/thrift-server/options.ts'
import { serveThrift } from '../../integrations/thrift-server/serve-thrift.ts'
import type { Store } from '../../store/store.ts'
import { sagaRunner } from '../../workflows/saga/runner/runner.ts'
import { parseAge } from '../age.ts'
import { usageError } from '../cli-error.ts'
import { type Command, EXIT, hasFlag, type Invocation, type Report, textValue } from '../command.ts'
import { importModule } from '../loader/import-module.ts'
import { STORE_OPTIONS, withStore } from '../open-store.ts'
import { sagasOf, storeOf } from '../sagas/load-module.ts'
import { terminalText } from '../terminal-text.ts'
import { wholeNumber } from '../whole-number.ts'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const

export const serveCommand: Command = {
  name: 'serve',
  summary: 'offer sagas, locks and ids over Thrift',
  description: [
    'Serves clients that cannot reach the database. Runs until SIGINT or SIGTERM, then finishes the calls',
    'in flight.',
    'Listening on a non-loopback address requires a token, and either TLS or --allow-plaintext.',
  ].join('\n'),
  options: {
    thrift: { type: 'string', value: 'PORT', summary: 'the port; 0 selects a free one' },
    host: { type: 'string', value: 'ADDRESS', summary: 'the address to listen on; default 127.0.0.1' },
    module: {
      type: 'string',
      value: 'FILE',
      summary: 'a module that exports the sagas to serve, and optionally hf, lockEngine and ids',
    },
    'no-runner': { type: 'boolean', summary: 'do not run sagas in this process' },
    'token-file': {
      type: 'string',
      value: 'FILE',
      summary:
        'the file with the token that clients must send; default: the environment variable HOLDFAST_TOKEN',
    },
    'tls-cert': { type: 'string', value: 'FILE', summary: 'the certificate chain, as PEM' },
    'tls-key': { type: 'string', value: 'FILE', summary: 'the private key of the certificate, as PEM' },
    'allow-plaintext': { type: 'boolean', summary: 'do not require TLS; use only on an encrypted network' },
    'max-payload-bytes': {
      type: 'string',
      value: 'N',
      summary: 'the maximum size of a request; default 2000000',
    },
    'max-connections': {
      type: 'string',
      value: 'N',
      summary: 'the maximum number of connections; default 500',
    },
    idle: { type: 'string', value: 'AGE', summary: 'close idle connections after this time; default 60s' },
    drain: {
      type: 'string',
      value: 'AGE',
      summary: 'how long shutdown waits for calls in flight; default 10s',
    },
    ...STORE_OPTIONS,
  },
  examples: [
    { line: 'holdfast serve --thrift 9090 --store sqlite:shop.db', does: 'serve locks and ids on 127.0.0.1' },
    { line: 'holdfast serve --thrift 9090 --module sagas.js', does: 'also serve the sagas in sagas.js' },
  ],
  async run(invocation) {
    const network = readOptions(invocation)
    const { store, ...offered } = await readModule(textValue(invocation, 'module'))
    // If the server and other processes used different lock engines, both could hold the same lock.
    if (invocation.io.env.HOLDFAST_LOCKS && offered.lockEngine === undefined)
      throw usageError(
        'serve does not use HOLDFAST_LOCKS: export lockEngine from --module, or unset the variable',
      )
    const options = { ...network, ...offered }
    // Start even if the store is unreachable or not migrated yet. The health check reports the problem.
    if (store === undefined)
      return withStore(invocation, (opened) => runUntilSignal(invocation, opened.store, options), {
        anyRevision: true,
        maxPool: 10,
        mayBeDown: true,
      })
    if (Object.keys(STORE_OPTIONS).some((name) => textValue(invocation, name) !== undefined))
      throw usageError('the module has its own database, so --store, --schema and --config cannot be used')
    return runUntilSignal(invocation, store, options)
  },
}

async function runUntilSignal(
  invocation: Invocation,
  store: Store,
  options: ThriftServerOptions,
): Promise<Report> {
  const { sagas = [], drainTimeoutMs = 10_000 } = options
  const server = await serveThrift(store, options)
  const runners = sagas.length === 0 || hasFlag(invocation, 'no-runner') ? [] : [sagaRunner(store, { sagas })]
  const parts = [server, ...runners]
  const { host, port } = server
  const signalled = deferred<unknown>()
  for (const name of SIGNALS) process.on(name, signalled.resolve)
  try {
    invocation.io.err(terminalText([`listening for Thrift on ${host}:${port}`], invocation.io))
    await Promise.race([signalled.promise, ...parts.map(({ done }) => done)])
  } finally {
    // A second signal ends the process immediately.
    for (const name of SIGNALS) process.off(name, signalled.resolve)
    await Promise.all(parts.map((part) => part.stop({ drainTimeoutMs })))
  }
  return { exitCode: EXIT.ok, text: ['stopped'], data: { host, port } }
}

function readOptions(invocation: Invocation): ThriftServerOptions {
  const port = wholeNumber(invocation, 'thrift', { min: 0, max: 65_535 })
  if (port === undefined) throw usageError('serve needs --thrift PORT')
  const [cert, key] = [readFile(invocation, 'tls-cert'), readFile(invocation, 'tls-key')]
  if ((cert === undefined) !== (key === undefined))
    throw usageError('--tls-cert and --tls-key must be used together')
  const age = (name: string): number | undefined => {
    const text = textValue(invocation, name)
    return text === undefined ? undefined : parseAge(name, text)
  }
  return {
    port,
    host: textValue(invocation, 'host'),
    // An empty token or certificate must reach the server's validation and fail there. Ignoring the empty
    // value would turn off authentication or TLS.
    token: readFile(invocation, 'token-file')?.trim() ?? invocation.io.env.HOLDFAST_TOKEN,
    tls: cert === undefined || key === undefined ? undefined : { cert, key },
    allowPlaintext: hasFlag(invocation, 'allow-plaintext'),
    maxPayloadBytes: wholeNumber(invocation, 'max-payload-bytes', { min: 4_096, max: 100_000_000 }),
    maxConnections: wholeNumber(invocation, 'max-connections', { min: 1, max: 100_000 }),
    idleTimeoutMs: age('idle'),
    drainTimeoutMs: age('drain'),
  }
}

function readFile(invocation: Invocation, name: string): string | undefined {
  const path = textValue(invocation, name)
  try {
    return path === undefined ? undefined : readFileSync(path, 'utf8')
  } catch (cause) {
    throw usageError(`cannot read --${name}: ${messageOf(cause)}`, { cause })
  }
}

type Offered = Pick<ThriftServerOptions, 'sagas' | 'lockEngine' | 'ids'> & { store?: Store | undefined }

async function readModule(path: string | undefined): Promise<Offered> {
  if (path === undefined) return {}
  const module = await importModule(path)
  const store = storeOf(module)
  const { lockEngine, ids } = { ...(module.default as object), ...module } as Offered
  const sagas = sagasOf(module)
  if (sagas.length === 0 && !store && !lockEngine && !ids)
    throw usageError(`${path} does not export a saga, hf, lockEngine or ids`)
  return { store, lockEngine, ids, sagas }
}
