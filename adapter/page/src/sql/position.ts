/** Place is where in a statement an error is. */
export interface Place {
  /** In UTF-16 code units, as the editor counts. */
  offset: number;
  line: number;
  column: number;
}

/** placeOf converts the server's byte position in prefix + statement. It returns undefined for one within the prefix. */
export function placeOf(position: number, prefix: string, statement: string): Place | undefined {
  const encoder = new TextEncoder();
  const bytes = position - encoder.encode(prefix).length;
  if (bytes < 0) return undefined;
  const before = new TextDecoder('utf-8', { ignoreBOM: true }).decode(encoder.encode(statement).slice(0, bytes));
  const lines = before.split('\n');
  return { offset: before.length, line: lines.length, column: [...lines.at(-1)!].length + 1 };
}
