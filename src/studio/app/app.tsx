import { useLayoutEffect } from 'preact/hooks'
import type { Count, Overview } from '../../admin/model.ts'
import { hasCappedCount, LARGE_FRESH_MS } from '../protocol.ts'
import { Actions } from './actions/actions.tsx'
import { isDenied, selectedStore } from './api.ts'
import { statsOf } from './figures.ts'
import { amount } from './format.ts'
import { Keyboard } from './keyboard.tsx'
import { Badge, Icon } from './parts/basics.tsx'
import { SearchBox } from './parts/filters.tsx'
import { Empty } from './parts/states.tsx'
import { switchTheme } from './preferences.ts'
import { type AppRoute, href, useRoute } from './route.ts'
import { isUsed, SECTIONS, setUses, titleOf } from './sections.ts'
import { pollIntervalOf, type Read, SEARCH_POLL_MS, useRead } from './use-read.ts'
import { AuditScreen } from './views/audit.tsx'
import { DeadLetterScreen } from './views/dead-letter.tsx'
import { DeadLettersScreen } from './views/dead-letters.tsx'
import { KindScreen } from './views/kind.tsx'
import { LocksScreen } from './views/locks.tsx'
import { MessageScreen, OutboxScreen } from './views/outbox.tsx'
import { OverviewScreen } from './views/overview.tsx'
import { ConflictScreen, ReplicasScreen } from './views/replicas.tsx'
import { SchedulesScreen } from './views/schedules.tsx'
import { SearchScreen } from './views/search.tsx'
import { StoresPanel } from './views/stores.tsx'
import { TwoPhaseScreen } from './views/two-phase.tsx'
import { WorkItemScreen } from './views/work-item.tsx'
import { WorkScreen } from './views/work-list.tsx'

export function App() {
  const route = useRoute()
  const access = useRead('access', undefined, 60_000)
  const overview = useRead('overview')
  const database = overview.value?.database
  const stores = access.value?.stores
  const label = stores ? `Store ${selectedStore() ?? stores[0]}: ${database?.label ?? ''}` : database?.label
  const { view, params } = route
  setUses(overview.value)
  const title = titleOf(view) ?? params.name ?? 'Search'
  useLayoutEffect(() => {
    document.title = `${title} · ${database?.name ?? 'Holdfast'}`
  }, [title, database?.name])
  useLayoutEffect(() => {
    document.querySelector('main')?.focus({ preventScroll: true })
    scrollTo(0, 0)
  }, [view, params.id])

  if (isDenied(overview.failure)) return <NoPermission />
  return (
    <Actions allowed={access.value?.allowed ?? []} database={label}>
      <div class="shell">
        <aside>
          <a class="brand" href={href('overview')}>
            <Icon path="M5 4v8M11 4v8M5 8h6" /> Holdfast
          </a>
          <Navigation current={view} overview={overview.value} />
          {access.value && (
            <p class="actor">
              Signed in as <b>{access.value.actor}</b>
            </p>
          )}
        </aside>
        <header class="top">
          <SearchBox
            label={
              overview.value?.usesSagas || isUsed('outbox')
                ? 'Find an order id, key or error'
                : 'Find a job by id, key, input or error'
            }
            value={params.text}
            hrefFor={(text) => (text ? href('search', { text }) : href('overview'))}
          />
          {access.value?.allowed.length === 0 && <Badge>Read-only</Badge>}
          <span
            class={`live ${overview.failure ? 'warn' : 'good'}`}
            title={`The page updates every few seconds. Searches update every ${SEARCH_POLL_MS / 1_000} seconds. Views of large tables update every ${LARGE_FRESH_MS / 1_000} seconds.`}
          >
            {overview.failure ? 'Offline' : describeUpdates(route, overview.value)}
          </span>
          <button
            type="button"
            class="quiet"
            aria-label="Switch between light and dark"
            onClick={switchTheme}
          >
            <Icon path="M13.5 9.5A6 6 0 1 1 6.5 2.5a5 5 0 0 0 7 7z" />
          </button>
          <Keyboard />
        </header>
        <main tabIndex={-1}>
          {stores && ['overview', 'search'].includes(view) && (
            <StoresPanel stores={stores} text={params.text} />
          )}
          <p class="database">{label}</p>
          <View route={route} overview={overview} />
        </main>
      </div>
    </Actions>
  )
}

function View({ route: { view, params }, overview }: { route: AppRoute; overview: Read<Overview> }) {
  const { id } = params
  switch (view) {
    case 'overview':
      return <OverviewScreen read={overview} />
    case 'outbox':
      return id ? <MessageScreen id={id} /> : <OutboxScreen params={params} />
    case 'dead-letters':
      return id ? <DeadLetterScreen id={id} /> : <DeadLettersScreen params={params} />
    case 'work':
      return id ? <WorkItemScreen id={id} /> : <WorkScreen params={params} />
    case 'kind':
      return <KindScreen params={params} overview={overview.value} />
    case 'schedules':
      return <SchedulesScreen params={params} />
    case 'locks':
      return <LocksScreen params={params} />
    case 'two-phase':
      return <TwoPhaseScreen />
    case 'replicas':
      return id ? <ConflictScreen id={id} /> : <ReplicasScreen params={params} />
    case 'audit':
      return <AuditScreen params={params} />
    case 'search':
      return <SearchScreen text={params.text ?? ''} />
    default:
      return <Empty title="This page does not exist" />
  }
}

function Navigation({ current, overview }: { current: string; overview: Overview | undefined }) {
  const figures = overview && statsOf(overview)
  const alerts: Record<string, [Count | null | undefined, string]> = {
    'dead-letters': [figures?.deadLetters, 'Dead letters'],
    work: [figures?.work, 'Needs repair'],
  }
  return (
    <nav aria-label="Views">
      {SECTIONS.filter(({ view }) => view === current || isUsed(view)).map(({ view, icon }) => {
        const [count, meaning] = alerts[view] ?? []
        return (
          <a key={view} href={href(view)} aria-current={view === current ? 'page' : undefined}>
            <Icon path={icon} /> {titleOf(view)}{' '}
            {count && count.value > 0 && <b title={meaning}>{amount(count)}</b>}
          </a>
        )
      })}
    </nav>
  )
}

function NoPermission() {
  return (
    <main class="alone">
      <Empty title="You do not have permission to open the studio">
        Sign in to your application and reload this page. If you started <code>holdfast studio</code>, open
        the latest link in its terminal. Each link works only once.
      </Empty>
    </main>
  )
}

function describeUpdates({ view, params }: AppRoute, figures: unknown = null): string {
  if (hasCappedCount(JSON.stringify(figures))) return `Every ${LARGE_FRESH_MS / 1_000} s`
  const isSearch = view === 'search' || (view !== 'locks' && pollIntervalOf(params) === SEARCH_POLL_MS)
  return isSearch ? `Every ${SEARCH_POLL_MS / 1_000} s` : 'Live'
}
