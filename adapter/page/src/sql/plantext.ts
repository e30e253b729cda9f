/** PlanStep is an operator of a plan with what it reads from. */
export interface PlanStep {
  name: string;
  details: string[];
  children: PlanStep[];
}

/** Span is the part of a line that belongs to a step. */
interface Span {
  from: number;
  to: number;
  step: PlanStep;
}

/** The top of a box with its operator's name, a line inside it, its bottom, or a fork to several boxes below. */
const boxPart = /╭[^╮]*╮|│[^│]*│|╰[^╯]*╯|├[─┬]*╮/g;

/** treeOf reads DuckDB's drawing of boxes back into a tree. Each part of a line continues what is drawn directly above it. */
export function treeOf(lines: string[]): PlanStep[] {
  const roots: PlanStep[] = [];
  let above: Span[] = [];
  for (const line of lines) {
    const spans: Span[] = [];
    for (const { 0: part, index: from } of line.matchAll(boxPart)) {
      const to = from + part.length;
      const text = part.replace(/[╭╮╰╯│├─┬┴]/g, ' ').trim();
      let step = mostOverlapping(above, from, to);
      if (part.startsWith('╭')) {
        const siblings = step?.children ?? roots;
        step = { name: text, details: [], children: [] };
        siblings.push(step);
      } else if (text !== '') step?.details.push(text);
      if (step) spans.push({ from, to, step });
    }
    above = spans;
  }
  return roots;
}

/** Wide characters shift the rest of a line, so parts of one box need not start at the same index. */
function mostOverlapping(spans: Span[], from: number, to: number): PlanStep | undefined {
  const overlap = (s: Span) => Math.min(s.to, to) - Math.max(s.from, from);
  return spans.filter((s) => overlap(s) > 0).sort((a, b) => overlap(b) - overlap(a))[0]?.step;
}

/** outline reads lines of which each is part of the last one that is less indented. */
export function outline(lines: string[]): PlanStep[] {
  const roots: PlanStep[] = [];
  const open: { indent: number; step: PlanStep }[] = [];
  for (const line of lines) {
    const indent = line.search(/\S/);
    const [, name = line.trim(), detail] = /^\s*([A-Z]\w*Exec): (.*)$/.exec(line) ?? [];
    const step = { name, details: detail ? [detail] : [], children: [] };
    while (open.length > 0 && open.at(-1)!.indent >= indent) open.pop();
    (open.at(-1)?.step.children ?? roots).push(step);
    open.push({ indent, step });
  }
  return roots;
}
