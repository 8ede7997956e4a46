import {
  type Address,
  type CitusStore,
  type CitusWorker,
  type Cluster,
  printAddress,
} from '../../shards/citus-catalog.ts'
import { planMoves } from '../move/plan-moves.ts'
import { type DoctorFinding, note, ok, problem, warning } from './finding.ts'

/**
 * Checks which Citus worker one store of `citusStores` is on. If an operator follows the advice for every
 * store, the stores end up evenly distributed.
 */
export function judgeCluster(cluster: Cluster, name: string): DoctorFinding[] {
  const store = cluster.stores.find((one) => one.name === name)
  if (store === undefined) return []
  if (store.move !== null) {
    const found = `its move to ${printAddress(store.move.to)} is running, or was interrupted`
    return [problem('move', found, `finish it: ${moveCommand(store, store.move.to)}`)]
  }
  return [judgeLocality(cluster, store), ...judgeSpread(cluster, store)]
}

function moveCommand({ name }: CitusStore, to: Address): string {
  return `holdfast store move ${name} --to ${printAddress(to)}`
}

function judgeLocality({ workers }: Cluster, store: CitusStore): DoctorFinding {
  const remote = store.shards.filter(({ group }) => group !== store.group).length
  if (remote === 0) return ok('locality', 'the rows of its keys are on its own node')
  const shardsOn = ({ group }: CitusWorker) => store.shards.filter((shard) => shard.group === group).length
  const [target] = workers
    .filter(({ group, takesShards }) => takesShards && group !== store.group)
    .sort((a, b) => shardsOn(b) - shardsOn(a))
  const remedy = target
    ? `Run: ${moveCommand(store, target)}`
    : 'Stop your processes before you move them back to the store'
  return warning(
    'locality',
    `work is no longer local: ${remote} of its ${store.shards.length} shards are on another node`,
    `their work stays correct, but needs two-phase commit. ${remedy}`,
  )
}

function judgeSpread(cluster: Cluster, store: CitusStore): DoctorFinding[] {
  const { workers, stores } = cluster
  const moves = planMoves(cluster)
  const target = moves.get(store.name)
  const unused = workers.filter((one) => one.takesShards && stores.every(({ group }) => group !== one.group))
  if (target === undefined) {
    const left = store.isHome ? unused.filter((one) => ![...moves.values()].includes(one)) : []
    const advice = 'there are more workers than stores, and a store cannot be split'
    return left.map((one) => note('spread', `the worker ${printAddress(one)} has no store`, advice))
  }
  const advice = `run: ${moveCommand(store, target)}`
  if (!workers.some(({ group, takesShards }) => takesShards && group === store.group)) {
    const found = `its worker ${printAddress(store.address)} is drained, and Citus would remove it without the store`
    return [warning('drained', found, advice)]
  }
  const lack = unused.includes(target) ? 'no store' : 'fewer stores than others'
  return [warning('spread', `the worker ${printAddress(target)} has ${lack}`, advice)]
}
