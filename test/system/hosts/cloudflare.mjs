/** On workerd, a connection belongs to the request that opened it. */
import { openShop } from './shop.mjs'

export default {
  fetch(request, env) {
    const shop = openShop(env.DATABASE_URL)
    return shop.fetch(request).finally(shop.close)
  },
}
