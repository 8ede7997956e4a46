import { worker } from './lib/shop'

export default worker
