/** Two edits cover a pair of swapped letters. */
const maxEdits = 2;

/** nearest returns the name that differs least from a misspelt one, if any is close. */
export function nearest(typed: string, names: string[]): string | undefined {
  for (let edits = 1; edits <= maxEdits; edits++) {
    const found = names.find((name) => isWithin(edits, typed, name));
    if (found !== undefined) return found;
  }
  return undefined;
}

/** isWithin reports whether so many insertions, deletions or replacements turn a into b. */
function isWithin(edits: number, a: string, b: string): boolean {
  if (a === b) return true;
  if (edits === 0 || Math.abs(a.length - b.length) > edits) return false;
  let same = 0;
  while (a[same] === b[same]) same++;
  const restIsWithin = (skipA: number, skipB: number) => isWithin(edits - 1, a.slice(same + skipA), b.slice(same + skipB));
  return restIsWithin(1, 1) || restIsWithin(1, 0) || restIsWithin(0, 1);
}
