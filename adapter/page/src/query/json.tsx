import { send } from '../api/client';
import { useAnswer } from '../api/use';
import { whole } from '../format/number';
import { Answered } from '../parts/state';
import { type TimeWindow, refreshMillis } from '../timewindow';

const mostCharacters = 200_000;

/** JSONTab shows the API response of an instant query at the end of the time range. */
export function JSONTab({ expr, time, runs }: { expr: string; time: TimeWindow; runs: number }) {
  const asked = useAnswer(async (signal) => {
    const response = await send('api/v1/query', { query: expr, time: String(time.end ?? Date.now() / 1000) }, { method: 'POST', signal });
    return JSON.stringify(await response.json(), null, 2);
  }, [expr, time.end, runs], refreshMillis(time));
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
