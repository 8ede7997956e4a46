/** Races that their projects have published and fixed. Add a case before you run it, and keep it if it is missed. */
export interface RecallCase {
  /** Also selects the scenario of the test. */
  readonly name: string
  readonly fix: string
  readonly registry: 'npm' | 'pypi'
  /** The packages to install. */
  readonly before: readonly string[]
  readonly after: readonly string[]
  /** The published race has a write to this table among its racing statements. */
  readonly table: string
  /** Where the project says that the race has survived this fix. A finding after the fix is then not false. */
  readonly survives?: string
}

function betterAuth(name: string, pull: number, table: string): RecallCase {
  const others = ['hono@4.9.10', 'kysely@0.28.17', 'pg@8.16.3']
  return {
    name,
    fix: `https://github.com/better-auth/better-auth/pull/${pull}`,
    registry: 'npm',
    before: ['better-auth@1.6.10', ...others],
    after: ['better-auth@1.6.17', ...others],
    table,
  }
}

const DRIVER = 'psycopg2-binary==2.9.10'

function django(name: string, fix: string, table: string): RecallCase {
  const others = [DRIVER, 'django==2.2.28', 'oauthlib==3.1.0', 'setuptools==75.8.0']
  return {
    name,
    fix: `https://github.com/${fix}`,
    registry: 'pypi',
    before: ['django-otp==1.0.6', 'django-oauth-toolkit==1.2.0', ...others],
    after: ['django-otp==1.1.0', 'django-oauth-toolkit==1.3.2', ...others],
    table,
  }
}

export const CASES: readonly RecallCase[] = [
  betterAuth('magic-link', 9572, 'verification'),
  betterAuth('reset-token', 9993, 'verification'),
  betterAuth('email-code', 9993, 'verification'),
  betterAuth('one-time-token', 9993, 'verification'),
  betterAuth('device-code', 9993, 'deviceCode'),
  {
    ...betterAuth('rate-limit', 9993, 'rateLimit'),
    survives: 'https://github.com/better-auth/better-auth/pull/10000',
  },
  django('totp', 'django-otp/django-otp/issues/86', 'otp_totp_totpdevice'),
  django('introspection', 'jazzband/django-oauth-toolkit/pull/611', 'oauth2_provider_accesstoken'),
  django('refresh-token', 'jazzband/django-oauth-toolkit/issues/638', 'oauth2_provider_'),
  {
    ...django('update-or-create', 'django/django/pull/10252', 'auth_user'),
    before: [DRIVER, 'django==2.1', 'setuptools==75.8.0'],
    after: [DRIVER, 'django==2.1.1', 'setuptools==75.8.0'],
  },
]
