import { useVirtualizer } from '@tanstack/react-virtual';
import { type MouseEvent, useMemo, useRef } from 'react';
import { short } from '../format/number';
import { useSettings } from '../settings';
import { colour } from './colours';
import { type Line, summary } from './lines';

export interface LegendProps {
  title?: string;
  lines: Line[];
  unit: string;
  /** The lines that are shown alone; none means all. */
  only: ReadonlySet<number>;
  onOnly: (only: ReadonlySet<number>) => void;
}

const rowHeight = 24;

/** Legend names each line with its figures. A click shows a line alone, with Ctrl or Shift several. */
export function Legend({ title, lines, unit, only, onOnly }: LegendProps) {
  const { dark } = useSettings();
  const box = useRef<HTMLDivElement>(null);
  const figures = useMemo(() => lines.map((l) => summary(l.values)), [lines]);
  const rows = useVirtualizer({ count: lines.length, getScrollElement: () => box.current, estimateSize: () => rowHeight, overscan: 8 });
  const pick = (i: number, e: MouseEvent) => {
    const next = new Set(e.ctrlKey || e.metaKey || e.shiftKey ? only : []);
    if (only.has(i)) next.delete(i);
    else next.add(i);
    onOnly(next);
  };
  return (
    <div className="legend">
      <div className="legend-row legend-head" aria-hidden="true">
        <span title={title}>{lines.length} series {title}</span>
        <span>Last</span>
        <span className="wide">Min</span>
        <span className="wide">Mean</span>
        <span className="wide">Max</span>
      </div>
      <div className="legend-rows" ref={box} style={{ height: Math.min(rows.getTotalSize(), 8 * rowHeight) }}>
        <div style={{ height: rows.getTotalSize() }}>
          {rows.getVirtualItems().map(({ index: i, start }) => {
            const f = figures[i]!;
            return (
              <button
                key={i}
                ref={rows.measureElement}
                data-index={i}
                type="button"
                className={`legend-row${only.size > 0 && !only.has(i) ? ' off' : ''}`}
                style={{ transform: `translateY(${start}px)`, minHeight: rowHeight }}
                aria-pressed={only.has(i)}
                title={lines[i]!.name}
                onClick={(e) => pick(i, e)}
              >
                <span className="legend-name">
                  <i className="swatch" style={{ background: colour(i, dark) }} />
                  <span>{lines[i]!.short ?? lines[i]!.name}</span>
                </span>
                <span>{f.last === null ? '–' : short(f.last, unit)}</span>
                <span className="wide">{short(f.min, unit)}</span>
                <span className="wide">{short(f.mean, unit)}</span>
                <span className="wide">{short(f.max, unit)}</span>
              </button>
            );
          })}
        </div>
      </div>
    </div>
  );
}
