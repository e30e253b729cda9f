import { send } from '../api/client';
import { type Zone, zoneName } from '../format/time';

export interface SQLColumn {
  name: string;
  type: string;
}

export type Value = string | number | boolean | null | object;

export interface SQLAnswer {
  columns: SQLColumn[];
  rows: Value[][];
  /** The time zone in which the statement ran. */
  zone: Zone;
  /** There were more rows than were wanted. */
  more: boolean;
  warnings: string[];
  milliseconds: number;
}

/** A browser shows no more rows than this; downloads have all of them. */
export const mostRows = 10_000;

/**
 * ask runs a statement and reads its rows as they arrive, one a line. It stops the
 * statement when there are more than a browser can show.
 */
export async function ask(query: string, zone: Zone, signal?: AbortSignal): Promise<SQLAnswer> {
  const began = performance.now();
  const answer = await send('api/v1/sql', { query, time_zone: zoneName(zone), format: 'json', int64_as_string: 'true' }, { method: 'POST', signal });
  const warnings = warningsOf(answer);
  const reader = answer.body!.pipeThrough(new TextDecoderStream()).getReader();
  const rows: Value[][] = [];
  let columns: SQLColumn[] | undefined;
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read();
    const lines = (rest + (value ?? '')).split('\n');
    rest = done ? '' : lines.pop()!;
    for (const line of lines) {
      if (!columns) columns = head(line);
      else if (line.startsWith('[')) rows.push(JSON.parse(line.replace(/,$/, '')) as Value[]);
      if (rows.length > mostRows) {
        void reader.cancel();
        return { columns, rows: rows.slice(0, mostRows), zone, more: true, warnings, milliseconds: performance.now() - began };
      }
    }
    if (done) return { columns: columns ?? [], rows, zone, more: false, warnings, milliseconds: performance.now() - began };
  }
}

/** warningsOf returns the texts of the Warning headers, which the browser has joined with commas. Each is quoted as in Go. */
export function warningsOf(response: Response): string[] {
  const quoted = response.headers.get('Warning')?.match(/"(?:[^"\\]|\\.)*"/g) ?? [];
  const unescape = (_: string, code: string) => (code.length > 1 ? String.fromCodePoint(parseInt(code.slice(1), 16)) : code);
  return quoted.map((text) => text.slice(1, -1).replace(/\\(u[\da-f]{4}|U[\da-f]{8}|["\\])/g, unescape));
}

/** head reads the first line, which has the columns and opens the list of rows. */
function head(line: string): SQLColumn[] {
  const whole = line.endsWith('}') ? line : `${line}]}`;
  return (JSON.parse(whole) as { columns: SQLColumn[] }).columns;
}

export const isTime = (c: SQLColumn) => /^(TIMESTAMP|DATE)/.test(c.type);
/** hasZone says whether values are moments, which clocks of each zone show differently. */
export const hasZone = (c: SQLColumn) => c.type === 'TIMESTAMPTZ';
export const isNumber = (c: SQLColumn) => /^(DOUBLE|FLOAT|DECIMAL|U?(BIG|HUGE|SMALL|TINY)?INT)/.test(c.type);

/** text is a value as it stands in a cell. */
export const text = (v: Value) => (v === null ? '' : typeof v === 'object' ? JSON.stringify(v) : String(v));
