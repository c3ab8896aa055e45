/** How `npm run build` bundles the program. Node takes longer to load its 1,000 modules than the server to start. */
import type { BuildOptions, Plugin } from 'esbuild';
import manifest from '../package.json' with { type: 'json' };

/** The packages that every server loads. The others are loaded from node_modules, on first use or for a binary. */
const BUNDLED_PACKAGES = [
  '@noble/hashes',
  'aws4',
  'busboy',
  'express',
  'lru-cache',
  'p-map',
  'pino',
  'prom-client',
  'sax',
  'zod',
];

/** prom-client needs it only for exemplars, which we do not enable. */
const dropOpenTelemetry: Plugin = {
  name: 'drop-open-telemetry',
  setup: (build) => build.onLoad({ filter: /@opentelemetry.api./ }, () => ({ contents: '' })),
};

/** We use only the router of express. Its app, body parsers and file server would add a tenth to the startup time. */
const keepOnlyExpressRouter: Plugin = {
  name: 'keep-only-express-router',
  setup: (build) =>
    build.onLoad({ filter: /express.lib.express\.js$/ }, () => ({ contents: "exports.Router = require('router');" })),
};

/** The output is not minified, so stack traces and profiles name functions, and a comment names each source file. */
export const BUNDLE_OPTIONS = {
  entryPoints: [
    'src/app/main.ts',
    'src/app/program/byte-worker-main.ts',
    'src/platform/runtime/brokers/broker-worker.ts',
    'src/platform/runtime/conversion/snapshot-worker.ts',
  ],
  // The program finds its other files relative to this directory; see src/platform/runtime/program/program-files.ts.
  outdir: 'dist/app',
  entryNames: '[name]',
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  target: 'node26',
  external: Object.keys(manifest.dependencies).filter((name) => !BUNDLED_PACKAGES.includes(name)),
  // CommonJS packages require built-in modules.
  banner: { js: "const require = process.getBuiltinModule('node:module').createRequire(import.meta.url);" },
  plugins: [dropOpenTelemetry, keepOnlyExpressRouter],
  legalComments: 'none',
  metafile: true,
  logLevel: 'warning',
} satisfies BuildOptions;
