import { QueryClientProvider } from '@tanstack/react-query';
import { createRoot } from 'react-dom/client';
import { queryClient } from './api/read';
import { finishSignIn, returnedFromProvider } from './api/signin';
import { App } from './app';
import { followLink } from './location';
import { Loading } from './parts/state';
import { applyTheme } from './settings';
import './style/base.css';
import './style/parts.css';
import './style/views.css';
import './style/status.css';

applyTheme();
addEventListener('click', followLink);
// A held Enter acts once. Otherwise, it would go on to submit whatever gets the focus next, as when a dialog closes.
addEventListener('keydown', (e) => {
  if (e.key === 'Enter' && e.repeat && (e.target as Element).matches('input, button')) e.preventDefault();
});
const root = createRoot(document.getElementById('page')!);
const start = (signInError?: Error) => root.render(<QueryClientProvider client={queryClient}><App signInError={signInError} /></QueryClientProvider>);
if (returnedFromProvider()) {
  root.render(<main className="view"><Loading what="Signing in" /></main>);
  finishSignIn().catch(start);
} else {
  start();
}
