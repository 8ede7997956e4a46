/**
 * Reads the figures that `holdfast status` and the studio's overview share. The two differ only in how they read:
 * the command counts exactly, and the overview within a budget of rows.
 */
import { readGroupStats } from '../../messaging/queue/stats.ts'
import type { DeliveryOverview } from '../model.ts'
import type { ReadPart } from '../paging/reader.ts'
import { listBlockers } from './database.ts'
import { readOutboxes, readParkedGroups } from './delivery.ts'
import { readFailures } from './failures.ts'
import { readLags } from './lag.ts'
import { readPausedSchedules } from './schedules.ts'
import { readTwoPhase } from './two-phase.ts'
import { readWorkers } from './workers.ts'

export async function readFigures(read: ReadPart) {
  const workers = (await read(readWorkers, 'lease')) ?? []
  return {
    logs: await read(({ store }) => readTwoPhase(store), 'two-phase'),
    ...(await readBacklogs(read)),
    blockers: (await read(listBlockers, 'sessions')) ?? [],
    paused: workers.filter(({ pausedBy }) => pausedBy !== null),
    pausedSchedules: (await read(readPausedSchedules, 'work')) ?? [],
    hasBrokerConsumers: workers.some(({ usesBroker }) => usesBroker),
    lags: await readLags(read),
    failures: await readFailures(read),
  }
}

export async function readBacklogs(read: ReadPart): Promise<Omit<DeliveryOverview, 'nowMs'>> {
  return {
    outboxes: await read(readOutboxes, 'outbox'),
    queueGroups: await read((reader) => readGroupStats(reader.store), 'queue'),
    parked: await read(readParkedGroups, 'inbox'),
  }
}
