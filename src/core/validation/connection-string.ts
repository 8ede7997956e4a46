/** The parameters whose values often have an `@`, such as `?user=app@server`. */
const FREE_TEXT = /([?&])(?:user|password|host|options|\w*application_name|ssl\w+)=[^&]*/g
const HOST = /^(?:\[[^\]]*\]|[^:]*)(?::\d*)?$/
/** libpq accepts a list of hosts, but `pg` would look up the whole list as one name. */
const POSTGRES_HOST_LIST = /^postgres(?:ql)?:\/\/(?:[^/?#]*@)?[^/?#@,]*,[^/?#@]*(?:[/?#][^@]*)?$/i

export type DatabaseAddress =
  { readonly kind: 'sqlite'; readonly path: string } | { readonly kind: 'postgres'; readonly url: string }

/** Returns the database that a connection string names, or undefined if it is neither `postgres://…` nor `sqlite:FILE`. */
export function parseConnectionString(text: string): DatabaseAddress | undefined {
  if (/^postgres(ql)?:\/\//i.test(text)) return { kind: 'postgres', url: text }
  const path = /^sqlite:(?:\/\/(?=\/))?(.+)$/is.exec(text)?.[1]
  return path === undefined ? undefined : { kind: 'sqlite', path }
}

/** Says why `isMalformed` is true. The text follows the name of the option in an error message. */
export function whyMalformed(connectionString = ''): string {
  return POSTGRES_HOST_LIST.test(connectionString)
    ? 'lists several hosts, which pg does not support: use one host name that leads to the primary'
    : 'is malformed: check its host and port, and percent-encode special characters in the password'
}

/**
 * Returns true if a driver would mistake a part of the password for the host, the port or the database, and show it in its
 * errors. For example, `postgres://app:12/34@db/shop` is a valid URL of the database `34@db/shop` on the host `app`.
 * Such a string must be rejected without being quoted, because nobody can tell where its password ends. Also
 * returns true for a list of PostgreSQL hosts.
 */
export function isMalformed(connectionString = ''): boolean {
  const [, authority, rest = ''] = /^(?!sqlite:)[\w+.-]+:\/\/([^/?#]*)(.*)$/is.exec(connectionString) ?? []
  if (authority === undefined) return false
  if (POSTGRES_HOST_LIST.test(connectionString)) return true
  const hosts = authority.slice(authority.lastIndexOf('@') + 1).split(',')
  const afterHosts = rest.replace(FREE_TEXT, '$1')
  const hasLateLogin = afterHosts.includes('@') && /:.*@/s.test(authority + afterHosts)
  const hasPasswordInPath = /^[^?]*password=/i.test(hosts.join() + rest)
  return hasLateLogin || hasPasswordInPath || !hosts.every((host) => HOST.test(host))
}
