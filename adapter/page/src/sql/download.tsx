import { type RefObject, useEffect, useState } from 'react';
import { useAction } from '../api/action';
import { send } from '../api/client';
import { type Zone, zoneName } from '../format/time';
import { Failure, Notes } from '../parts/state';
import { sqlPath, warningsOf } from './answer';

/** People open CSV in a spreadsheet, which must not compute what a label says. */
const formats = [['csv', 'CSV', 'csv'], ['parquet', 'Parquet', 'parquet'], ['arrow', 'Arrow', 'arrows']] as const;

interface Props {
  /** Returns the text of the editor, which may not have run yet. */
  statement: () => string;
  zone: Zone;
  shownWarnings: string[];
  /** Is set to the controller of the running download, so that the statement's Stop button ends it too. */
  running: RefObject<AbortController | null>;
}

export const stopDownload = (running: Props['running']) => running.current?.abort(new Error('Download cancelled.'));

/** Downloads run the statement on screen and keep all of its rows as a file. */
export function Downloads({ statement, zone, shownWarnings, running }: Props) {
  const [warnings, setWarnings] = useState<string[]>([]);
  useEffect(() => () => stopDownload(running), []);
  const download = useAction(async ([format, , ending]: (typeof formats)[number]) => {
    running.current = new AbortController();
    const params = { query: statement(), time_zone: zoneName(zone), format, spreadsheet: String(format === 'csv') };
    const file = await send(sqlPath, params, { method: 'POST', signal: running.current.signal }, (response) => {
      setWarnings(warningsOf(response));
      return response.blob().catch(() => undefined);
    });
    running.current.signal.throwIfAborted();
    if (!file) throw new Error('The download broke off, so no file was saved. Either the connection was lost, or the statement failed after its first rows. The server log has the cause.');
    const address = URL.createObjectURL(file);
    Object.assign(document.createElement('a'), { href: address, download: `result.${ending}` }).click();
    setTimeout(() => URL.revokeObjectURL(address), 60_000);
  });
  return (
    <>
      <div className="choice" role="group" aria-label="Download">
        {download.pending && <button type="button" onClick={() => stopDownload(running)}>Cancel download</button>}
        {formats.map((format) => <button key={format[0]} type="button" disabled={download.pending} onClick={() => download.run(format)}>↓ {format[1]}</button>)}
      </div>
      {download.error && <Failure error={download.error} />}
      <Notes texts={warnings.filter((text) => !shownWarnings.includes(text))} />
    </>
  );
}
