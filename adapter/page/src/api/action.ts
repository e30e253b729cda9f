import { useIsMutating, useMutation } from '@tanstack/react-query';
import { useRef } from 'react';
import { ApiError } from './client';
import { useConnection } from './connection';
import { reloadChanged } from './read';

export interface Action<A> {
  /** run is ignored while an earlier call is pending. */
  run: (argument: A) => void;
  pending: boolean;
  done: boolean;
  error?: Error;
  reset: () => void;
}

/** The server may have applied a change if no response arrived, or if it or a proxy failed along the way. */
export const isInconclusive = (e: unknown): e is ApiError => e instanceof ApiError && (e.status === 0 || e.status >= 500);

function unknownOutcome(e: ApiError): Error {
  const cause = e.status === 0 ? 'No response arrived.' : `The request failed: ${e.message}\n`;
  return new Error(`${cause} The outcome is unknown: check whether the change was applied before you try again.`);
}

/** useChanging reports whether an action that changes a path is pending. Its form must stay open until then, to show the outcome. */
export const useChanging = (path: string) => useIsMutating({ predicate: ({ options }) => options.mutationKey?.includes(path) ?? false }) > 0;

/**
 * useAction runs something that the user has asked for, and never retries it. If it changes the server, changes lists the
 * paths of the reads that it outdates. perform returns nothing, which keeps token secrets out of the cache.
 */
export function useAction<A = void>(perform: (argument: A) => Promise<void>, changes?: string[]): Action<A> {
  const inFlight = useRef(false); // isPending changes only with the next render, which a double click does not wait for.
  const lost = useConnection();
  const mutation = useMutation({
    mutationKey: changes,
    mutationFn: async (argument: A) => {
      try {
        await perform(argument);
      } catch (e) {
        throw changes && isInconclusive(e) ? unknownOutcome(e) : e;
      } finally {
        inFlight.current = false;
        changes?.forEach(reloadChanged);
      }
    },
  });
  const run = (argument: A) => {
    if (inFlight.current) return;
    inFlight.current = true;
    mutation.mutate(argument);
  };
  const { error } = mutation;
  const outdated = error instanceof ApiError && error.offline && !lost;
  return { run, pending: mutation.isPending, done: mutation.isSuccess, error: outdated || !error ? undefined : error, reset: mutation.reset };
}
