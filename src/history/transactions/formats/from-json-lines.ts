import { checkArguments, isBytes, show as shownArgument } from '../../../core/arguments.ts'
import { parseExact } from '../../formats/exact-json.ts'
import { shown } from '../../formats/jsonl.ts'
import { decodeUtf8 } from '../../formats/utf8.ts'
import { isClient } from '../../operation.ts'
import type { TransactionHistory } from '../history.ts'
import { MalformedHistoryError } from '../malformed.ts'
import { type MicroOpModel, type OperationLike, transactionsFromOperations } from './from-operations.ts'

const NEWLINE = 10

/**
 * Reads transactions from JSON lines (`{"process":0,"type":"ok","f":"txn","value":[["r","x",1]]}`) as
 * `transactionsFromOperations` does. `chunks` are the pieces of a file, cut anywhere. No more than one piece, one line and
 * the result are in memory, so the file can be of any size.
 * @throws MalformedHistoryError with the line
 */
export function transactionsFromJsonLines(
  chunks: Iterable<Uint8Array>,
  model: MicroOpModel,
): TransactionHistory {
  checkArguments(
    'transactionsFromJsonLines',
    (typeof chunks === 'object' && chunks !== null && Symbol.iterator in chunks) ||
      `chunks must be an iterable of Uint8Array, got ${shownArgument(chunks)}`,
  )
  return transactionsFromOperations(operationsIn(chunks), model)
}

function* operationsIn(chunks: Iterable<Uint8Array>): Generator<OperationLike> {
  let line = 0
  for (const bytes of linesOf(chunks)) {
    line++
    const text = decodeUtf8(bytes, line)
    if (text.trim() === '') continue
    yield operationOf(text, line)
  }
}

/** A newline is never part of another character in UTF-8, so the bytes can be split before they are decoded. */
function* linesOf(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  let rest = new Uint8Array(0)
  for (const chunk of chunks) {
    checkArguments('transactionsFromJsonLines', isBytes('chunk', chunk))
    let bytes = chunk
    if (rest.length > 0) {
      bytes = new Uint8Array(rest.length + chunk.length)
      bytes.set(rest)
      bytes.set(chunk, rest.length)
    }
    let start = 0
    for (let end = bytes.indexOf(NEWLINE); end >= 0; end = bytes.indexOf(NEWLINE, start)) {
      yield bytes.subarray(start, end)
      start = end + 1
    }
    rest = bytes.slice(start) // a copy, because the caller may fill its buffer again
  }
  if (rest.length > 0) yield rest
}

function operationOf(text: string, line: number): OperationLike {
  let value: unknown
  try {
    value = parseExact(text)
  } catch (error) {
    throw new MalformedHistoryError(line, `not JSON: ${(error as Error).message}`)
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw new MalformedHistoryError(line, `expected an object, got ${text.trim().slice(0, 60)}`)
  }
  const operation = value as OperationLike & { line?: number }
  const { process } = operation
  if (isClient(process) && !['number', 'string', 'undefined'].includes(typeof process) && process !== null) {
    throw new MalformedHistoryError(line, `process must be a number or a text, got ${shown(process)}`)
  }
  return { type: operation.type, process, value: operation.value, line }
}
