const width = 240;
const height = 40;

/** Spark is a small line without axes; it begins at 0, so that heights can be compared. */
export function Spark({ values }: { values: (number | null)[] }) {
  const most = values.reduce<number>((max, v) => Math.max(max, v ?? 0), 0) || 1;
  const x = (i: number) => ((i / Math.max(values.length - 1, 1)) * width).toFixed(1);
  const y = (v: number) => (height - 1 - (Math.max(v, 0) / most) * (height - 4)).toFixed(1);
  const line = values.map((v, i) => (v === null ? '' : `${i === 0 || values[i - 1] === null ? 'M' : 'L'}${x(i)} ${y(v)}`)).join('');
  return (
    <svg className="spark" viewBox={`0 0 ${width} ${height}`} preserveAspectRatio="none" aria-hidden="true">
      <path d={line} vectorEffect="non-scaling-stroke" />
    </svg>
  );
}
