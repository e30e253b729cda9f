import type { Params } from './client';
import { getWithWarnings } from './read';

/** fromAllNodes reads a diagnostics endpoint for the whole cluster. Its warnings name the nodes that did not respond. */
export const fromAllNodes = <T>(endpoint: string, tenant: string, params: Params = {}) =>
  getWithWarnings<T>(`api/v1/status/${endpoint}`, { ...params, scope: 'cluster' }, tenant);
