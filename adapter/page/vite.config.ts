import { readFileSync, readdirSync } from 'node:fs';
import { type Plugin, defineConfig } from 'vite';

/** Libraries are files of their own: they seldom change. */
const libraries = [
  ['codemirror', /codemirror|lezer|style-mod|crelt|w3c-keyname|lru-cache|marijn/],
  ['uplot', /uplot/],
  ['react', /react|scheduler|tanstack/],
] as const;

const libraryOf = (id: string) => (id.includes('node_modules') ? libraries.find(([, has]) => has.test(id.split('node_modules/').at(-1)!))?.[0] : undefined);

/** A view is called after its folder, as all of them are view.tsx; sql is a view and an editor. */
const chunkName = (id: string | null, name: string) => {
  const [, folder, file] = /src\/(\w+)\/(\w+)\.tsx$/.exec(id ?? '') ?? [];
  return file === 'view' ? folder : folder === 'editor' ? `editor-${file}` : name;
};

/** A chunk that others take something from has no facade. */
const viewOf = (modules: string[]) => modules.find((id) => id.endsWith('/view.tsx')) ?? null;

/** licenses puts the texts of the licenses of all bundled packages beside the page. */
const licenses = (): Plugin => ({
  name: 'licenses',
  generateBundle() {
    const folders = [...this.getModuleIds()].flatMap((id) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(id.replace('\0', ''))?.[0] ?? []);
    const texts = [...new Set(folders)].sort().flatMap((folder) => {
      const file = readdirSync(folder).find((name) => /^licen[sc]e/i.test(name));
      const { name, license } = JSON.parse(readFileSync(`${folder}/package.json`, 'utf8'));
      return `${name}: ${license}\n\n${file ? readFileSync(`${folder}/${file}`, 'utf8').trim() : ''}\n`;
    });
    this.emitFile({ type: 'asset', fileName: 'assets/licenses.txt', source: texts.join('\n') });
  },
});

/** noImportCycles fails the build if our own modules import each other in a cycle. The bundler's warning ignores dynamic imports. */
const noImportCycles = (): Plugin => ({
  name: 'no-import-cycles',
  generateBundle() {
    const checked = new Set<string>();
    const visit = (id: string, path: string[]) => {
      if (checked.has(id) || id.includes('node_modules')) return;
      if (path.includes(id)) this.error(`Import cycle: ${[...path.slice(path.indexOf(id)), id].join(' -> ')}`);
      const { importedIds, dynamicallyImportedIds } = this.getModuleInfo(id)!;
      for (const next of [...importedIds, ...dynamicallyImportedIds]) visit(next, [...path, id]);
      checked.add(id);
    };
    for (const id of this.getModuleIds()) visit(id, []);
  },
});

export default defineConfig({
  plugins: [noImportCycles(), licenses()],
  base: './',
  build: {
    target: 'es2022',
    assetsDir: 'assets',
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    rolldownOptions: {
      checks: { moduleLevelDirective: false }, // React Query's "use client" is only for servers.
      output: {
        // Names without hashes: the node answers with ETags, and a change of the
        // sources changes the same built files.
        entryFileNames: 'assets/page.js',
        chunkFileNames: (chunk) => `assets/${chunkName(chunk.facadeModuleId ?? viewOf(chunk.moduleIds), chunk.name)}.js`,
        assetFileNames: 'assets/[name][extname]',
        comments: false, // licenses.txt has the notices.
        codeSplitting: { groups: [{ name: libraryOf, debugName: 'libraries' }] },
      },
    },
  },
  // npm run dev: the page from its sources, the API from a running node.
  server: { proxy: { '/api': process.env.NODE_URL ?? 'http://127.0.0.1:9201', '/-/': process.env.NODE_URL ?? 'http://127.0.0.1:9201' } },
});
