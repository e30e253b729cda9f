export type Settings = Record<string, unknown>;

export const isSection = (value: unknown): value is Settings => typeof value === 'object' && value !== null && !Array.isArray(value);

/**
 * mergePatch returns a JSON merge patch that turns each of the bases into after. It has only the settings that differ
 * from one of them, and null for those that are gone.
 */
export function mergePatch(bases: Settings[], after: Settings): Settings {
  const keys = new Set([after, ...bases].flatMap(Object.keys));
  const changed = [...keys].filter((key) => bases.some((base) => JSON.stringify(base[key]) !== JSON.stringify(after[key])));
  return Object.fromEntries(changed.map((key) => {
    const value = after[key];
    const sections = bases.map((base) => base[key]).map((old) => (isSection(old) ? old : {}));
    return [key, isSection(value) ? mergePatch(sections, value) : (value ?? null)];
  }));
}
