/** `node killed.mjs URL N` migrates, and is killed just before its Nth statement. */
import { holdfast } from 'holdfast'
import Database from 'libsql'
import pg from 'pg'

const [url, last] = process.argv.slice(2)
let sent = 0
for (const [prototype, name] of [
  [pg.Client.prototype, 'query'],
  [Database.prototype, 'prepare'],
  [Database.prototype, 'exec'],
]) {
  const send = prototype[name]
  prototype[name] = function (...args) {
    if (++sent === Number(last)) process.kill(process.pid, 'SIGKILL')
    return send.apply(this, args)
  }
}
const hf = holdfast(url)
await hf.migrate()
await hf.close()
