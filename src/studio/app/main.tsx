import { render } from 'preact'
import { signIn } from './api.ts'
import { App } from './app.tsx'
import { applyTheme } from './preferences.ts'

applyTheme()
await signIn()
// Pasting a new sign-in URL into an open tab changes only the fragment, so force a reload.
addEventListener('hashchange', () => location.hash.startsWith('#token=') && location.reload())
render(<App />, document.body.appendChild(document.createElement('div')))
