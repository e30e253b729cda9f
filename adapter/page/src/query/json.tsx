import { send } from '../api/client';
import { queryReader, useRead } from '../api/read';
import { whole } from '../format/number';
import { Answered } from '../parts/state';
import { type TimeWindow, refreshMillis } from '../timewindow';

const mostCharacters = 200_000;

const responseOf = queryReader('json', ({ query, end }: { query: string; end?: number }, via) =>
  send('api/v1/query', { query, time: String(end ?? Date.now() / 1000) }, { ...via, method: 'POST' }, async (response) => JSON.stringify(await response.json(), null, 2)));

/** JSONTab shows the API response of an instant query at the end of the time range. */
export function JSONTab({ expr, time }: { expr: string; time: TimeWindow }) {
  const asked = useRead(responseOf({ query: expr, end: time.end }), { refresh: refreshMillis(time) });
  return (
    <Answered asked={asked}>
      {(text) => (
        <>
          <pre className="text json" tabIndex={0}>{text.slice(0, mostCharacters)}</pre>
          {text.length > mostCharacters && <p className="statistics">First {whole(mostCharacters)} of {whole(text.length)} characters</p>}
        </>
      )}
    </Answered>
  );
}
