import { closeSync, openSync, readFileSync, readSync, statSync } from 'node:fs'
import { gunzipSync } from 'node:zlib'
import { isHoldfastError } from 'holdfast/internal'
import { importModule, usageError } from 'holdfast/internal/cli'
import { checkHistory, type HistorySource, type Model } from '../../check/index.ts'
import { type CheckJob, type CheckJobResult, STANDARD_INPUT } from './job.ts'

const CHUNK_BYTES = 1 << 20

/** Reads and checks the history in this process. `orphaned` returns true once the parent has exited. */
export async function runJob(job: CheckJob, orphaned: () => boolean): Promise<CheckJobResult> {
  const { path, modelFile, timeoutMs = Number.POSITIVE_INFINITY, ...options } = job
  const deadlineMs = performance.now() + timeoutMs
  let source: HistorySource
  try {
    source = openHistorySource(path)
  } catch (error) {
    return { kind: 'unreadable', message: `${path} cannot be read: ${(error as Error).message}` }
  }
  let model: CheckJob['model'] | Model = job.model
  try {
    if (modelFile !== undefined) model = await loadModel(modelFile)
  } catch (error) {
    return { kind: 'usage', message: (error as Error).message }
  }
  try {
    const verdict = checkHistory(source, {
      ...options,
      model,
      expired: () => performance.now() > deadlineMs || orphaned(),
    })
    return { kind: 'verdict', verdict }
  } catch (error) {
    if (isHoldfastError(error)) {
      const { code, message } = error
      if (code === 'HISTORY_MALFORMED' || code === 'HISTORY_OPERATION') {
        return { kind: 'malformed', code, message }
      }
      if (code === 'CONFIG_INVALID') return { kind: 'usage', message }
    }
    return { kind: 'failed', message: (error as Error).stack ?? String(error) }
  }
}

/** Reads a regular file in chunks. Pipes and compressed files are read into memory completely. */
function openHistorySource(path: string): HistorySource {
  if (path === STANDARD_INPUT) return { bytes: decompress(readFileSync(0)) }
  const stats = statSync(path)
  if (!stats.isFile()) return { bytes: decompress(readFileSync(path)) }
  const fd = openSync(path, 'r')
  const head = new Uint8Array(4096)
  const length = readSync(fd, head, 0, head.length, 0)
  closeSync(fd)
  if (isGzip(head)) return { bytes: gunzipSync(readFileSync(path)) }
  return { head: head.subarray(0, length), chunks: { [Symbol.iterator]: () => chunksOf(path) } }
}

function decompress(bytes: Uint8Array): Uint8Array {
  return isGzip(bytes) ? gunzipSync(bytes) : bytes
}

function isGzip(bytes: Uint8Array): boolean {
  return bytes[0] === 0x1f && bytes[1] === 0x8b
}

function* chunksOf(path: string): Generator<Uint8Array> {
  const fd = openSync(path, 'r')
  try {
    const buffer = new Uint8Array(CHUNK_BYTES)
    for (;;) {
      const length = readSync(fd, buffer, 0, buffer.length, null)
      if (length === 0) return
      yield buffer.subarray(0, length)
    }
  } finally {
    closeSync(fd)
  }
}

interface Exported extends Partial<Model> {
  readonly default?: Partial<Model>
  readonly model?: Partial<Model>
}

/** @throws CliError if the module cannot be loaded or does not export a model */
async function loadModel(path: string): Promise<Model> {
  const module = (await importModule(path)) as Exported & { default?: Exported }
  // In a package without "type": "module", the default export is wrapped in a second `default`.
  const model = module.default?.default ?? module.default ?? module.model
  if (typeof model?.init !== 'function' || typeof model.step !== 'function') {
    throw usageError(`${path} exports no model: the default export needs the functions init and step`)
  }
  return { name: path, ...model } as Model
}
