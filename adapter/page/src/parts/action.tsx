import { useState } from 'react';
import { send } from '../api/client';

/** ActionButton posts once and says how it went. With a question, it asks for confirmation first. */
export function ActionButton({ path, name, params = {}, question }: { path: string; name: string; params?: Record<string, string>; question?: string }) {
  const [state, setState] = useState<'ready' | 'running' | 'done' | Error>('ready');
  const act = async () => {
    if (question && !window.confirm(question)) return;
    setState('running');
    try {
      await send(path, params, { method: 'POST' });
      setState('done');
    } catch (e) {
      setState(e as Error);
    }
  };
  return (
    <>
      <button type="button" disabled={state === 'running'} onClick={() => void act()}>
        {state === 'running' ? `${name}…` : state === 'done' ? `${name} ✓` : name}
      </button>
      {state instanceof Error && <span className="bad-text" role="alert">{state.message}</span>}
    </>
  );
}
