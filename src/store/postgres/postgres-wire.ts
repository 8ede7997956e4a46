/**
 * Encodes the commands that every transaction sends, such as BEGIN and its settings. Letting the driver encode them each time
 * took a tenth of a short transaction's CPU time in Node.
 * @see PostgreSQL manual, "Message Formats"
 */

const encoded = new Map<string, Buffer>()
const ENCODED_MAX = 200

/** Returns the Parse, Bind and Execute messages of a command without parameters. The statement and the portal are unnamed. */
export function messagesOf(text: string): Buffer {
  if (encoded.size > ENCODED_MAX) encoded.clear()
  return encoded.getOrInsertComputed(text, encode)
}

function encode(text: string): Buffer {
  const [unnamed, none] = ['\0', '\0\0']
  return Buffer.concat([
    message('P', `${unnamed}${text}\0${none}`), // no parameter types
    message('B', unnamed + unnamed + none + none + none), // no parameter formats, parameters or result formats
    message('E', unnamed + none + none), // no limit on the rows, as a 32-bit zero
  ])
}

/** A message has its type, its length in four bytes, and its body. */
function message(type: string, body: string): Buffer {
  const bytes = Buffer.from(`${type}\0\0\0\0${body}`)
  bytes.writeInt32BE(bytes.length - 1, 1)
  return bytes
}
