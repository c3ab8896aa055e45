/** Bundles the console into one HTML file with inline script and style, so that its CSP can block all other sources. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import * as esbuild from 'esbuild';
import { formatBundledLicenses } from '../scripts/licenses.ts';

/** Limit on the gzipped size. */
const MAX_PAGE_BYTES = 200 * 1024;

/** Reduces each operation to its `Endpoint`, which keeps the schemas and zod out of the page. */
const stripSchemas = {
  name: 'strip-schemas',
  setup(build) {
    build.onLoad({ filter: /common.operations.[\w-]+\.ts$/ }, async ({ path: file }) => {
      if (/(?:operation|client)\.ts$/.test(file)) return undefined;
      const lines = Object.entries(await import(pathToFileURL(file).href)).map(
        ([name, { port, method, path }]) => `export const ${name} = ${JSON.stringify({ port, method, path })};`,
      );
      return { contents: lines.join('\n') };
    });
  },
};

const consoleDirectory = new URL('.', import.meta.url);
const { outputFiles, metafile } = await esbuild.build({
  entryPoints: ['main.tsx', 'style.css'],
  absWorkingDir: new URL('page', consoleDirectory).pathname,
  outdir: 'out',
  bundle: true,
  plugins: [stripSchemas],
  minify: true,
  write: false,
  metafile: true,
  format: 'iife',
  target: 'es2022',
  jsx: 'automatic',
  jsxImportSource: 'preact',
  legalComments: 'none',
  logLevel: 'warning',
});
const getOutput = (extension) => outputFiles.find(({ path }) => path.endsWith(extension)).text.trim();
const page = readFileSync(new URL('page/page.html', consoleDirectory), 'utf8')
  .replace('/* style */', () => getOutput('.css'))
  .replace('/* script */', () => getOutput('.js').replaceAll('</script', String.raw`<\/script`));
const byteCount = gzipSync(page).length;
if (byteCount > MAX_PAGE_BYTES)
  throw new Error(`Console page is too large (${byteCount} bytes gzipped, limit ${MAX_PAGE_BYTES}).`);
mkdirSync(new URL('../dist', consoleDirectory), { recursive: true });
writeFileSync(new URL('../dist/console.html', consoleDirectory), page);

// Minification removes the license notices of the bundled packages.
const licenses = formatBundledLicenses(Object.keys(metafile.inputs), fileURLToPath(new URL('page', consoleDirectory)));
writeFileSync(new URL('../dist/console-licenses.txt', consoleDirectory), licenses);
