/** The methods of a connected `pg` client that the listener uses. The listener closes the client. */
export interface ListenClient {
  query(text: string): Promise<unknown>
  on(event: 'notification', listener: (message: { payload?: string | undefined }) => void): unknown
  on(event: 'error', listener: (error: Error) => void): unknown
  on(event: 'end', listener: () => void): unknown
  end(): Promise<void>
}

/** Opens a dedicated connection to the store's database. */
export type OpenListenClient = () => Promise<ListenClient>
