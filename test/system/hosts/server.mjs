/** A long-running server on Bun or Deno. */
import { openShop } from './shop.mjs'

const { worker, fetch } = openShop(process.env.DATABASE_URL)
const address = { hostname: '127.0.0.1', port: Number(process.env.PORT) }
await worker.start()
if (globalThis.Bun) globalThis.Bun.serve({ ...address, fetch })
else globalThis.Deno.serve(address, fetch)
