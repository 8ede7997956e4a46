import { app } from './app.js'
import { config } from './config.js'
import { disconnect } from './database.js'
import { worker } from './shop.js'

// Do not await the start: the health checks must respond while the database is down or not yet migrated.
void worker.start()
await app.listen({ host: config.HOST, port: config.PORT })

const signal = await new Promise((resolve) => process.once('SIGTERM', resolve).once('SIGINT', resolve))
app.log.info(`stopping after ${signal}`)
// Close idle keep-alive connections. Otherwise they would delay the shutdown of the server.
setInterval(() => app.server.closeIdleConnections(), 100).unref()
await Promise.all([app.close(), worker.stop()])
await disconnect()
