/** The methods of pg's Pool that the recorder uses. */
export interface RecordedPool {
  query(text: string, values?: unknown[]): Promise<{ rows: unknown[] }>
  // biome-ignore lint/suspicious/noExplicitAny: the type of the client differs between versions of pg
  on(event: 'acquire', listener: (client: any) => void): unknown
  // biome-ignore lint/suspicious/noExplicitAny: as above
  removeListener(event: 'acquire', listener: (client: any) => void): unknown
}
