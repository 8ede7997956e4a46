export async function register() {
  if (process.env.NEXT_RUNTIME === 'nodejs' && !process.env.CRON_SECRET) {
    const { startWorker } = await import('./lib/shop')
    startWorker()
  }
}
