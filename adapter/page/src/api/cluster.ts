import { type Params, call } from './client';

/** fromAllNodes calls a diagnostics endpoint for the whole cluster. Its warnings name the nodes that did not respond. */
export const fromAllNodes = <T>(endpoint: string, signal: AbortSignal, params: Params = {}) =>
  call<T>(`api/v1/status/${endpoint}`, { ...params, scope: 'cluster' }, { signal });
