import { useState } from 'react';
import { send } from '../api/client';
import { type Zone, zoneName } from '../format/time';
import { Failure, Notes } from '../parts/state';
import { warningsOf } from './answer';

/** People open CSV in a spreadsheet, which must not compute what a label says. */
const formats = [['csv', 'CSV', 'csv'], ['parquet', 'Parquet', 'parquet'], ['arrow', 'Arrow', 'arrows']] as const;

/** Downloads run the statement again and keep all of its rows as a file. */
export function Downloads({ statement, zone, shownWarnings }: { statement: string; zone: Zone; shownWarnings: string[] }) {
  const [running, setRunning] = useState<string>();
  const [error, setError] = useState<Error>();
  const [warnings, setWarnings] = useState<string[]>([]);
  const download = async (format: string, ending: string) => {
    setRunning(format);
    setError(undefined);
    try {
      const answer = await send('api/v1/sql', { query: statement, time_zone: zoneName(zone), format, spreadsheet: String(format === 'csv') }, { method: 'POST' });
      setWarnings(warningsOf(answer));
      const address = URL.createObjectURL(await answer.blob());
      const link = Object.assign(document.createElement('a'), { href: address, download: `result.${ending}` });
      link.click();
      setTimeout(() => URL.revokeObjectURL(address), 60_000);
    } catch (e) {
      setError(e as Error);
    }
    setRunning(undefined);
  };
  return (
    <>
      <div className="choice" role="group" aria-label="Download">
        {formats.map(([format, name, ending]) => (
          <button key={format} type="button" disabled={running !== undefined} onClick={() => void download(format, ending)}>
            {running === format ? `${name}…` : `↓ ${name}`}
          </button>
        ))}
      </div>
      {error && <Failure error={error} />}
      <Notes texts={warnings.filter((text) => !shownWarnings.includes(text))} />
    </>
  );
}
