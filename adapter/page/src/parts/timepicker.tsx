import { useEffect, useState } from 'react';
import { dateTime, duration, parseDateTime, parseDuration } from '../format/time';
import { useSettings } from '../settings';
import { type TimeWindow, autoStep } from '../timewindow';

const ranges = ['5m', '15m', '1h', '3h', '6h', '12h', '1d', '3d', '7d', '30d', '90d', '1y'];

export interface TimePickerProps {
  value: TimeWindow;
  onChange: (value: TimeWindow) => void;
  onRefresh: () => void;
  steps?: boolean;
}

/** TimePicker chooses how much time is shown, until when, and in which steps. */
export function TimePicker({ value, onChange, onRefresh, steps = true }: TimePickerProps) {
  const { zone } = useSettings();
  const { range, end, step } = value;
  const move = (by: number) => {
    const to = (end ?? Date.now() / 1000) + by * range;
    onChange({ ...value, end: to >= Date.now() / 1000 ? undefined : Math.round(to) });
  };
  return (
    <div className="timepicker">
      <button type="button" className="icon" aria-label="Move time range back" title="Move time range back" onClick={() => move(-0.5)}>‹</button>
      <Field label="Range" list="ranges" text={duration(range)} read={parseDuration} onRead={(r) => onChange({ ...value, range: r })} />
      <datalist id="ranges">{ranges.map((r) => <option key={r} value={r} />)}</datalist>
      <Field
        label="End time"
        wide
        text={end === undefined ? 'now' : dateTime(end, zone)}
        read={(t) => (t === '' || t === 'now' ? 0 : parseDateTime(t, zone))}
        onRead={(e) => onChange({ ...value, end: e || undefined })}
      />
      <button type="button" className="icon" aria-label="Move time range forward" title="Move time range forward" disabled={end === undefined} onClick={() => move(0.5)}>›</button>
      {steps && (
        <Field
          label="Step"
          text={step === undefined ? `auto (${duration(autoStep(range))})` : duration(step)}
          read={(t) => (t === '' || t.startsWith('auto') ? 0 : parseDuration(t))}
          onRead={(s) => onChange({ ...value, step: s || undefined })}
        />
      )}
      <button type="button" onClick={onRefresh}>Refresh</button>
    </div>
  );
}

interface FieldProps {
  label: string;
  text: string;
  wide?: boolean;
  list?: string;
  /** undefined: the text is not understood. */
  read: (text: string) => number | undefined;
  onRead: (value: number) => void;
}

/** Field holds a text until Enter or until it is left; what is not understood stays, and is said. */
function Field({ label, text, wide, list, read, onRead }: FieldProps) {
  const [draft, setDraft] = useState(text);
  useEffect(() => setDraft(text), [text]);
  const bad = draft !== text && read(draft) === undefined;
  const commit = () => {
    const value = read(draft);
    if (draft !== text && value !== undefined) onRead(value);
  };
  return (
    <label className="field">
      <span>{label}</span>
      <input
        className={wide ? 'wide' : undefined}
        value={draft}
        list={list}
        spellCheck={false}
        aria-invalid={bad}
        onFocus={(e) => e.target.select()}
        onChange={(e) => setDraft(e.target.value)}
        onBlur={commit}
        onKeyDown={(e) => e.key === 'Enter' && commit()}
      />
    </label>
  );
}
