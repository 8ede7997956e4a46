import { render } from 'preact'
import { signIn } from './api.ts'
import { App } from './app.tsx'
import { applyTheme } from './preferences.ts'

applyTheme()
await signIn()
// A new address of `holdfast studio` may be pasted into an open tab.
addEventListener('hashchange', () => location.hash.startsWith('#token=') && location.reload())
render(<App />, document.body.appendChild(document.createElement('div')))
