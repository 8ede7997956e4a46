type Name = 'session' | 'theme'

/** Holds the preferences until the page closes, if the browser blocks `localStorage`. */
const fallback = new Map<Name, string>()

export function loadPreference(name: Name): string | undefined {
  try {
    return fallback.get(name) ?? localStorage.getItem(`holdfast.${name}`) ?? undefined
  } catch {
    return undefined
  }
}

export function savePreference(name: Name, value: string): void {
  try {
    localStorage.setItem(`holdfast.${name}`, value)
  } catch {
    fallback.set(name, value)
  }
}

export function applyTheme(): void {
  document.documentElement.style.colorScheme = loadPreference('theme') ?? ''
}

export function switchTheme(): void {
  const theme =
    loadPreference('theme') ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')
  savePreference('theme', theme === 'dark' ? 'light' : 'dark')
  applyTheme()
}
