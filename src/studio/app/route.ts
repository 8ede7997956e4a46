import { useLayoutEffect, useState } from 'preact/hooks'

export type Params = Readonly<Record<string, string | undefined>>

/** The parsed fragment of the URL, such as `#/work?state=stuck`. */
export interface AppRoute {
  readonly view: string
  readonly params: Params
}

export function href(view: string, params: Params = {}): string {
  const query = String(new URLSearchParams(pick(params, Object.keys(params))))
  return `#/${view}${query && `?${query}`}`
}

/** Returns a link to the current view with changed parameters. By default, it leads to the first page. */
export function hrefWith(changes: Params): string {
  const { view, params } = currentRoute()
  return href(view, { ...params, after: undefined, ...changes })
}

/** Returns the named parameters that are not empty. */
export function pick(params: Params, names: readonly string[]): Record<string, string> {
  return Object.fromEntries(names.flatMap((name) => (params[name] ? [[name, params[name]]] : [])))
}

/** Builds a list query from URL parameters. Validation is left to the server. */
export function queryOf<Filter>(params: Params, names: readonly (keyof Filter & string)[]) {
  const { olderThanMs, needsRepair, ...texts } = pick(params, names)
  const filter = {
    ...texts,
    ...(texts.search && pick(params, ['match'])),
    ...(olderThanMs && { olderThanMs: Number(olderThanMs) }),
    ...(needsRepair && { needsRepair: true }),
  } as Filter
  return { filter, ...pick(params, ['after']) }
}

export function useRoute(): AppRoute {
  const [route, setRoute] = useState(currentRoute)
  useLayoutEffect(() => {
    const update = () => setRoute(currentRoute())
    addEventListener('hashchange', update)
    return () => removeEventListener('hashchange', update)
  }, [])
  return route
}

export function currentRoute(): AppRoute {
  const [, view = 'overview', query] = /^#\/([\w-]+)(.*)/.exec(location.hash) ?? []
  return { view, params: Object.fromEntries(new URLSearchParams(query)) }
}
