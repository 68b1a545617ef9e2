const [width, height, margin] = [120, 24, 2];

/** A small line without axes, scaled from zero. Unknown values interrupt it. */
export function Sparkline({ at, values }: { at: number[]; values: (number | null)[] }) {
  const first = at[0] ?? 0;
  const span = (at.at(-1) ?? 0) - first || 1;
  const top = Math.max(...values.map((v) => v ?? 0)) || 1;
  const path = values.map((v, i) => {
    if (v === null) return "";
    const x = margin + (((at[i] ?? 0) - first) / span) * (width - 2 * margin);
    const y = height - margin - (v / top) * (height - 2 * margin);
    const point = `${x.toFixed(1)} ${y.toFixed(1)}`;
    return values[i - 1] == null ? `M${point}h0` : `L${point}`;
  });
  return (
    <svg width={width} height={height} display="block" aria-hidden="true">
      <path d={path.join("")} fill="none" stroke="var(--accent)" stroke-width="1.5" stroke-linecap="round" stroke-linejoin="round" />
    </svg>
  );
}
