type FailpointHook = (name: string) => void | Promise<void>

let hook: FailpointHook | undefined

/** Installs the function that runs at every failpoint. Pass `undefined` to remove it. */
export function setFailpointHook(next: FailpointHook | undefined): void {
  hook = next
}

/** Lets a hot path skip the `await` of a failpoint. */
export function hasFailpoints(): boolean {
  return hook !== undefined
}

/**
 * Marks a point at which a test can inject a crash, an error or a pause. Does nothing unless a test has
 * enabled this failpoint through `api/testing`. In production, the cost is one comparison.
 */
export function failpoint(name: string): void | Promise<void> {
  return hook === undefined ? undefined : hook(name)
}
