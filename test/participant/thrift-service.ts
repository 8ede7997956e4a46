import type { Socket } from 'node:net'
import { decodeThriftMessage, encodeThriftMessage, KIND } from '../../src/primitives/thrift/binary.ts'
import { inTransport } from '../../src/primitives/thrift/frames.ts'
import { applicationException, holdfastStep, UNKNOWN_METHOD } from '../../src/primitives/thrift/idl.ts'

const REPLIES = {
  done: { success: { resultJson: 'null', repeated: false } },
  unauthorized: { unauthorized: { code: 'UNAUTHORIZED', message: 'wrong token' } },
}

/** Returns the connection listener of a Thrift participant without a database, for tests of the caller. */
export function answerThrift(
  onStep: (phase: string, token: string | undefined) => keyof typeof REPLIES | 'crash',
): (socket: Socket) => void {
  function replyTo(request: Buffer): Buffer | undefined {
    const { body, ...header } = decodeThriftMessage(request)
    if (header.name !== holdfastStep.name)
      return encodeThriftMessage({ ...header, kind: KIND.exception }, applicationException, {
        type: UNKNOWN_METHOD,
      })
    const { call, token } = body(holdfastStep.args)
    const outcome = onStep(call.phase, token)
    if (outcome === 'crash') return undefined
    return encodeThriftMessage({ ...header, kind: KIND.reply }, holdfastStep.reply, REPLIES[outcome])
  }
  return (socket) => {
    socket.on('error', () => {})
    socket.on('data', (request: Buffer) => {
      const reply = replyTo(request)
      if (reply === undefined) socket.destroy()
      else socket.write(inTransport(reply, 'buffered'))
    })
  }
}
