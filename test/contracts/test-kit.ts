/** The test runner's functions that the contract suites call. */
export interface TestKit {
  describe(name: string, body: () => void): unknown
  it(name: string, body: () => Promise<void> | void): unknown
  // biome-ignore lint/suspicious/noExplicitAny: each test runner has different matcher types
  expect: any
  beforeEach(hook: () => Promise<void> | void): unknown
  afterEach(hook: () => Promise<void> | void): unknown
}
