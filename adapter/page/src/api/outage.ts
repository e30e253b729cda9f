/** Dependency is something that the server reports as unavailable. */
export type Dependency = 'database' | 'bucket';

/** describeOutage names what the server lacks, or returns undefined if that is nothing. */
export function describeOutage(unavailable: Dependency[] = []): string | undefined {
  if (unavailable.length > 1) return 'The catalog database and the bucket are unavailable.';
  if (unavailable.includes('database')) return 'The catalog database is unavailable.';
  if (unavailable.includes('bucket')) return 'The bucket is unavailable.';
  return undefined;
}
