import { once } from 'node:events'
import { app } from './app.js'
import { config } from './config.js'
import { disconnect } from './database.js'
import { worker } from './shop.js'

// Do not await the start: the health checks must respond while the database is down or not yet migrated.
void worker.start()
const server = app.listen(config.PORT, config.HOST)
await once(server, 'listening')
console.log(`listening on ${config.HOST}:${config.PORT}`)

const signal = await new Promise((resolve) => process.once('SIGTERM', resolve).once('SIGINT', resolve))
console.log(`stopping after ${signal}`)
// Close idle keep-alive connections. Otherwise they would delay the shutdown of the server.
setInterval(() => server.closeIdleConnections(), 100).unref()
await Promise.all([once(server.close(), 'close'), worker.stop({ drainTimeoutMs: 5_000 })])
await disconnect()
