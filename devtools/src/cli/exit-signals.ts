export const EXIT_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const
