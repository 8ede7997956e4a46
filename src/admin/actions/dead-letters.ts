/** The actions that retry and purge dead letters. */
import { changeDeadLetters, matching } from '../../messaging/dead-letters/dead-letters.ts'
import { type Sql, sql } from '../../store/sql/sql.ts'
import type { Store } from '../../store/store.ts'
import type { DeadLetterViewFilter, ItemResult } from '../model.ts'
import { allOf, type Context, storeIn } from '../paging/reader.ts'
import { type PageRequest, type PositionedRow, positionOf } from '../paging/scan.ts'
import { labelDeadLetters, scanDeadLetters } from '../queries/dead-letters.ts'
import { type Item, resultsOf, skippedForRisks, type Targets } from './items.ts'
import { selectRows } from './select-rows.ts'
import { findStranded, IS_OF_SAGA, risksOf, type TakenMessage, tellStranded } from './stranded-sagas.ts'

const OVERTAKEN = 'newer messages of its key have overtaken it, and a retry may overwrite their results'

const COLUMNS = sql`source, case when ${IS_OF_SAGA} then headers end as headers`

export function deadLettersToRetry(
  context: Context,
  filter: DeadLetterViewFilter,
  acceptRisk = false,
): Targets {
  const { store } = context
  const isOpen = sql`retry_requested = 0`
  const applies = allOf(isOpen, !acceptRisk && sql`is_overtaken = 0`)
  return {
    ...commonTargets(context),
    async select(page, asOfMs) {
      const { rows, note } = await selectWhere(context, filter, applies, page, asOfMs)
      const overtaken =
        !acceptRisk && page.after === undefined
          ? await selectWhere(context, filter, allOf(isOpen, sql`is_overtaken = 1`), page, asOfMs)
          : undefined
      return {
        items: rows.map(itemOf),
        note,
        refused: overtaken?.rows.map(({ id }) => skippedForRisks(id, [OVERTAKEN])) ?? [],
      }
    },
    change: async (items) =>
      resultsOf(
        items,
        await changeDeadLetters(store, 'retry', allOf(isUnchanged(store, items), applies), items.length),
      ),
  }
}

export function deadLettersToPurge(
  context: Context,
  filter: DeadLetterViewFilter,
  acceptRisk = false,
): Targets {
  const { store } = context
  return {
    ...commonTargets(context),
    async select({ after, limit }, asOfMs) {
      const [items, refused, warnings]: [Item[], ItemResult[], string[]] = [[], [], []]
      // Refused rows do not count, so a page may need several reads.
      for (let page: PageRequest = { after, limit }; ;) {
        const { rows, note } = await selectWhere(context, filter, allOf(), page, asOfMs)
        const stranded = await findStranded(store, rows)
        for (const row of rows) {
          const saga = stranded.get(row.id)
          if (saga !== undefined && !acceptRisk) refused.push(skippedForRisks(row.id, risksOf([saga])))
          else items.push(itemOf(row))
        }
        if (acceptRisk) warnings.push(...risksOf([...stranded.values()]))
        const last = rows[limit - 1]
        if (last === undefined || items.length >= limit) return { items, note, refused, warnings }
        page = { after: positionOf(last), limit }
      }
    },
    change: (items) =>
      store.transaction(
        async (tx) => {
          const rows = await tx.query<TakenMessage>(
            sql`select id, ${COLUMNS} from ${store.table('dead_letter')} where ${isUnchanged(store, items)}`,
          )
          const stranded = await findStranded(storeIn(tx), rows)
          const allowed = items.filter(([id]) => acceptRisk || !stranded.has(id))
          const purged = await changeDeadLetters(
            storeIn(tx),
            'purge',
            isUnchanged(store, allowed),
            items.length,
          )
          await tellStranded(
            tx,
            purged.flatMap((id) => stranded.get(id) ?? []),
            'purged',
          )
          return resultsOf(items, purged)
        },
        { isolation: 'read-committed' },
      ),
  }
}

function commonTargets({ read }: Context) {
  return {
    sizes: { change: 500, batch: 500 },
    canContinue: true,
    labels: (ids) => read((reader) => labelDeadLetters(reader, ids)),
  } satisfies Partial<Targets>
}

function selectWhere(
  context: Context,
  filter: DeadLetterViewFilter,
  condition: Sql,
  page: PageRequest,
  asOfMs: number,
) {
  // Do not add an age filter to explicit ids. It would hide dead letters with a future timestamp.
  const bounded = filter.ids === undefined ? { ...filter, olderThanMs: filter.olderThanMs ?? 0 } : filter
  return selectRows<PositionedRow & TakenMessage>(
    context,
    (reader) => scanDeadLetters({ ...reader, nowMs: asOfMs }, bounded, condition),
    COLUMNS,
    page,
  )
}

function itemOf({ id, at_ms }: PositionedRow): Item {
  return [id, String(at_ms)]
}

/** Matches those of the dead letters that have not failed again since they were selected. */
function isUnchanged(store: Store, items: readonly Item[]): Sql {
  return allOf(
    matching(store, { ids: items.map(([id]) => id) }),
    store.dialect.isOneOf(
      sql`(id || ' ' || failed_at_ms)`,
      'text',
      items.map((item) => item.join(' ')),
    ),
  )
}
