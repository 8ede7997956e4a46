/** A serverless function on Node. It keeps its pool between calls, and starts no worker. */
import { createServer } from 'node:http'
import { toNodeHandler } from 'holdfast/http'
import { openShop } from './shop.mjs'

createServer(toNodeHandler(openShop(process.env.DATABASE_URL).fetch)).listen(process.env.PORT, '127.0.0.1')
