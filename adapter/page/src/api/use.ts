import { type DependencyList, useEffect, useRef, useState } from 'react';
import { ApiError } from './client';
import { useConnection } from './connection';

interface State<T> {
  data?: T;
  error?: Error;
  loading: boolean;
}

/** Asked is the state of a question; data stays while it is asked again. */
export interface Asked<T> extends State<T> {
  /** stop ends the question that runs, which the node notices. It is asked again when it would be anyway. */
  stop: () => void;
}

/**
 * useAnswer asks when deps change, when the connection is back, and every refresh
 * milliseconds while the tab is visible. An older question that still runs is cancelled.
 */
export function useAnswer<T>(ask: (signal: AbortSignal) => Promise<T>, deps: DependencyList, refresh = 0): Asked<T> {
  const { restored } = useConnection();
  const [state, setState] = useState<State<T>>({ loading: true });
  const running = useRef<AbortController>(undefined);
  useEffect(() => {
    const abort = new AbortController();
    let timer = 0;
    const run = async () => {
      // Each request has its own controller, so that stopping it does not end auto-refresh.
      const request = new AbortController();
      running.current = request;
      setState((s) => ({ ...s, loading: true }));
      try {
        const data = await ask(request.signal);
        if (!request.signal.aborted) setState({ data, loading: false });
      } catch (e) {
        // Without a connection what was there stays; the page says so at its top.
        const lost = e instanceof ApiError && e.status === 0;
        if (!request.signal.aborted) setState((s) => ({ data: s.data, error: lost && s.data !== undefined ? undefined : (e as Error), loading: false }));
      }
      if (refresh > 0 && !abort.signal.aborted) timer = window.setTimeout(runIfVisible, refresh);
    };
    const runIfVisible = () => {
      if (document.hidden) document.addEventListener('visibilitychange', runIfVisible, { once: true, signal: abort.signal });
      else void run();
    };
    void run();
    return () => {
      abort.abort();
      running.current?.abort();
      clearTimeout(timer);
    };
  }, [...deps, restored, refresh]);
  const stop = () => {
    running.current?.abort();
    setState((s) => ({ data: s.data, error: new Error('Query cancelled.'), loading: false }));
  };
  return { ...state, stop };
}
