import { app, outbox } from './app.js'
import { config } from './config.js'
import { disconnect } from './database.js'

// Not awaited, so that the probes can respond while the database is unavailable or not yet migrated.
void outbox.start()
await app.listen({ host: config.HOST, port: config.PORT })

const signal = await new Promise((resolve) => process.once('SIGTERM', resolve).once('SIGINT', resolve))
app.log.info(`stopping after ${signal}`)
// Clients keep their connection after the last response, which would delay `close`.
setInterval(() => app.server.closeIdleConnections(), 100).unref()
await Promise.all([app.close(), outbox.stop({ drainMs: 5_000 })])
await disconnect()
