export async function register() {
  if (process.env.NEXT_RUNTIME === 'nodejs' && process.env.NODE_ENV === 'development') {
    const { startDevWorker } = await import('./lib/shop')
    startDevWorker()
  }
}
