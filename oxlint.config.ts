/**
 * Correctness rules only; Oxfmt handles formatting.
 *
 * This file also bans sources of nondeterminism, so that a simulation is reproducible from its seed. Outside
 * `src/platform/runtime/`, code must use a port for time, randomness, asynchronous I/O and operating system access.
 * Each message names the replacement. Tests other than the simulation harness are exempt.
 *
 * `test/unit/import-ranks.test.ts` enforces the dependency order between directories.
 */
import { builtinModules } from 'node:module';
import { defineConfig, type OxlintConfig } from 'oxlint';

type Rules = NonNullable<OxlintConfig['rules']>;

// --- Determinism: globals ------------------------------------------------------------------------------------------

const USE_CLOCK = 'Inject a Clock (src/common/ports) and use after() or sleep().';
const USE_NOW = 'Inject a Clock (src/common/ports): monotonicNow() for timeouts, wallNow() for version timestamps.';
const USE_RANDOM = 'Inject a Random (src/common/ports), with one forked stream per component.';
const USE_OPTIONS = 'Pass the value in as an option. src/config reads settings and src/app/program injects them.';
const USE_LOG = 'Inject a Log (src/common/ports).';
const USE_PORT = 'Inject a port from src/common/ports (ByteNetwork, Disk, ...); src/platform/runtime implements them.';
const USE_SYNC =
  'Thread pool work makes simulations nondeterministic. Use the synchronous node:crypto or node:zlib API.';
const USE_CRC32 = 'Import it from src/common/encoding/crc32.ts, which avoids a V8 abort.';
const USE_CALLBACK = 'Accept a typed callback in Deps, or return effects.';
const USE_EXPLICIT_RELEASE =
  'Garbage collection is nondeterministic. Release resources explicitly with stop() or close().';

const bannedGlobals = {
  setTimeout: USE_CLOCK,
  setInterval: USE_CLOCK,
  setImmediate: USE_CLOCK,
  clearTimeout: 'Cancel the Timer that Clock.after() returned.',
  clearInterval: 'Cancel the Timer that Clock.after() returned.',
  clearImmediate: 'Cancel the Timer that Clock.after() returned.',
  queueMicrotask: 'Call the function directly, or use Clock.after(0, fn).',
  scheduler: USE_CLOCK,
  performance: USE_NOW,
  crypto: 'For randomness, inject a Random (src/common/ports). For hashes, import from node:crypto.',
  process: USE_OPTIONS,
  console: USE_LOG,
  fetch: USE_PORT,
  WebSocket: USE_PORT,
  EventSource: USE_PORT,
  BroadcastChannel: USE_PORT,
  MessageChannel: USE_PORT,
  Worker: USE_PORT,
  navigator: USE_OPTIONS,
  localStorage: USE_PORT,
  sessionStorage: USE_PORT,
  CompressionStream: USE_SYNC,
  DecompressionStream: USE_SYNC,
  WeakRef: USE_EXPLICIT_RELEASE,
  FinalizationRegistry: USE_EXPLICIT_RELEASE,
  require: 'Use a static import.',
};

function restrictedGlobals(...allowed: string[]): NonNullable<Rules['no-restricted-globals']> {
  const globals = Object.entries(bannedGlobals)
    .filter(([name]) => !allowed.includes(name))
    .map(([name, message]) => ({ name, message }));
  return ['error', { globals, checkGlobalObject: true }];
}

const restrictedProperties: Rules['no-restricted-properties'] = [
  'error',
  { object: 'Date', property: 'now', message: USE_NOW },
  { object: 'Temporal', property: 'Now', message: USE_NOW },
  { object: 'Math', property: 'random', message: USE_RANDOM },
  { object: 'AbortSignal', property: 'timeout', message: 'Abort an AbortController from Clock.after().' },
  { object: 'Atomics', property: 'wait', message: USE_CLOCK },
  { object: 'Atomics', property: 'waitAsync', message: USE_CLOCK },
];

// --- Syntax --------------------------------------------------------------------------------------------------------

const languageBans = [
  { selector: 'ExportDefaultDeclaration', message: 'Use a named export.' },
  { selector: 'ExportSpecifier[exported.name="default"]', message: 'Use a named export.' },
  { selector: 'TSEnumDeclaration', message: 'Use a const object and the union of its values.' },
  {
    selector: 'ImportDeclaration[source.value="zod"] > ImportSpecifier[imported.name="z"]',
    message: 'Use "import * as z", so that the bundle omits the unused parts of zod.',
  },
];

const determinismSyntaxBans = [
  { selector: 'NewExpression[callee.name="Date"][arguments.length=0]', message: USE_NOW },
  { selector: 'CallExpression[callee.name="Date"]', message: USE_NOW },
  {
    selector: 'ImportExpression[source.type!="Literal"]',
    message: 'Use a string literal so that import ranks can be checked.',
  },
];

const USE_DECODE_TEXT = 'This replaces invalid bytes silently. Use decodeText (src/common/domain/text).';

const lossyDecodingBans = [
  'CallExpression[callee.property.name="toString"][arguments.0.value=/^utf-?8$/i]',
  'CallExpression[callee.property.name="toString"][arguments.length=0][callee.object.type="AwaitExpression"]',
  'NewExpression[callee.name="TextDecoder"]:not(:has(Property[key.name="fatal"]))',
].map((selector) => ({ selector, message: USE_DECODE_TEXT }));

// --- Determinism: modules ------------------------------------------------------------------------------------------

/** Built-in modules that do no I/O. Keep in sync with test/unit/import-ranks.test.ts. */
const pureModules = [
  'assert',
  'assert/strict',
  'buffer',
  'crypto',
  'path',
  'path/posix',
  'string_decoder',
  'url',
  'util',
  'util/types',
  'zlib',
];

const pureCryptoNames = [
  'createCipheriv',
  'createDecipheriv',
  'createECDH',
  'createHash',
  'createHmac',
  'createPrivateKey',
  'createSecretKey',
  'hash',
  'hkdfSync',
  'pbkdf2Sync',
  'scryptSync',
  'timingSafeEqual',
  'X509Certificate',
  'getHashes',
  'Hash',
  'Hmac',
  'KeyObject',
  'BinaryLike',
  'BinaryToTextEncoding',
];

const pureZlibNames = [
  'brotliCompressSync',
  'brotliDecompressSync',
  'constants',
  'deflateRawSync',
  'deflateSync',
  'gunzipSync',
  'gzipSync',
  'inflateRawSync',
  'inflateSync',
  'unzipSync',
  'zstdCompressSync',
  'zstdDecompressSync',
];

const moduleMessages: Readonly<Record<string, string>> = {
  timers: USE_CLOCK,
  'timers/promises': USE_CLOCK,
  perf_hooks: USE_NOW,
  events: USE_CALLBACK,
  process: USE_OPTIONS,
  os: USE_OPTIONS,
  console: USE_LOG,
  stream: 'Allowed only in src/api and src/platform/runtime. Elsewhere, use an AsyncIterable of bytes.',
  http: 'Allowed only in src/platform/runtime. src/api may import its types.',
};

/** Bans impure built-in modules, except those in `allowed` and type imports from those in `allowedTypes`. */
function listBannedImports(allowed: readonly string[] = [], allowedTypes: readonly string[] = []) {
  const paths = [];
  for (const specifier of builtinModules) {
    const name = specifier.replace(/^node:/, '');
    if (pureModules.includes(name) || allowed.includes(name)) continue;
    const message = moduleMessages[name] ?? USE_PORT;
    const allowTypeImports = allowedTypes.includes(name);
    paths.push(
      { name: `node:${name}`, message, allowTypeImports },
      { name, message: `${message} (Also use the node:${name} specifier.)` },
    );
  }
  for (const name of ['crypto', 'node:crypto']) {
    paths.push({
      name,
      allowImportNames: pureCryptoNames,
      message: `For randomness: ${USE_RANDOM} Otherwise: ${USE_SYNC}`,
    });
  }
  for (const name of ['zlib', 'node:zlib'])
    paths.push({ name, allowImportNames: pureZlibNames, message: `For crc32: ${USE_CRC32} Otherwise: ${USE_SYNC}` });
  paths.push({ name: 'node:util', importNames: ['promisify', 'default'], message: USE_PORT });
  return paths;
}

function restrictedImports(...args: Parameters<typeof listBannedImports>): NonNullable<Rules['no-restricted-imports']> {
  return ['error', { paths: listBannedImports(...args) }];
}

const gatewayModules = ['stream', 'stream/promises'];

// --- The configuration ---------------------------------------------------------------------------------------------

export default defineConfig({
  // The site's types are installed only by `npm run site`.
  ignorePatterns: ['**/*.min.js', 'site'],
  options: { typeAware: true, reportUnusedDisableDirectives: 'error' },
  plugins: ['typescript'],
  // ESLint's rules that Oxlint lacks.
  jsPlugins: [{ name: 'eslint-js', specifier: 'oxlint-plugin-eslint' }],
  categories: { correctness: 'off' },
  // Oxfmt wraps neither comments nor strings.
  rules: { 'eslint-js/max-len': ['error', 120] },
  overrides: [
    {
      files: ['{src,test,scripts,charts}/**/*.ts', 'loadtest/**/*.ts', 'console/page/*.{ts,tsx}'],
      rules: {
        'eslint-js/no-restricted-syntax': ['error', ...languageBans],

        // Promise handling.
        'typescript/no-floating-promises': 'error',
        'typescript/no-misused-promises': 'error',
        'typescript/await-thenable': 'error',
        'typescript/return-await': ['error', 'error-handling-correctness-only'],
        'typescript/prefer-promise-reject-errors': 'error',
        'no-async-promise-executor': 'error',
        'no-promise-executor-return': 'error',

        // Type safety.
        'typescript/no-explicit-any': 'error',
        'typescript/no-unsafe-argument': 'error',
        'typescript/no-unsafe-assignment': 'error',
        'typescript/no-unsafe-call': 'error',
        'typescript/no-unsafe-member-access': 'error',
        'typescript/no-unsafe-return': 'error',
        'typescript/switch-exhaustiveness-check': 'error',
        'typescript/ban-ts-comment': 'error',
        'typescript/no-unsafe-function-type': 'error',
        'no-unused-vars': [
          'error',
          { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrorsIgnorePattern: '^_' },
        ],
        'typescript/only-throw-error': 'error',
        'typescript/unbound-method': 'error',
        'typescript/no-for-in-array': 'error',
        'typescript/no-implied-eval': 'error',
        'typescript/no-base-to-string': 'error',
        'typescript/restrict-plus-operands': 'error',
        'typescript/require-array-sort-compare': ['error', { ignoreStringArrays: true }],

        // Common JavaScript mistakes.
        'array-callback-return': 'error',
        eqeqeq: 'error',
        'no-cond-assign': 'error',
        'no-constant-binary-expression': 'error',
        'no-constant-condition': ['error', { checkLoops: 'allExceptWhileTrue' }],
        'no-dupe-else-if': 'error',
        'no-duplicate-case': 'error',
        'no-empty': 'error',
        'no-fallthrough': 'error',
        'no-loss-of-precision': 'error',
        'no-self-assign': 'error',
        'no-self-compare': 'error',
        'no-sparse-arrays': 'error',
        'no-unreachable-loop': 'error',
        'no-unsafe-finally': 'error',
        'no-unsafe-optional-chaining': 'error',
        'no-var': 'error',
        'prefer-const': 'error',
        'use-isnan': 'error',
        'valid-typeof': 'error',
      },
    },

    {
      files: ['{test,scripts}/**/*.ts'],
      rules: {
        // Tests may handle some cases and leave the rest to `default`.
        'typescript/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
        'typescript/unbound-method': 'off',
        'no-promise-executor-return': 'off',
        // A missing value in `(a?.b as T).c` should fail the test.
        'no-unsafe-optional-chaining': 'off',
        'no-restricted-imports': [
          'error',
          {
            paths: [
              { name: 'fast-check', message: 'Import fc from test/support/property-testing.ts, which fixes the seed.' },
            ],
          },
        ],
      },
    },
    {
      files: ['test/**/*.ts'],
      excludeFiles: ['**/*.{test,chaos,clients,browser,install,k6,kube,release}.ts'],
      rules: {
        'eslint-js/no-restricted-syntax': [
          'error',
          ...languageBans,
          {
            selector:
              'Program > ExpressionStatement > CallExpression[callee.name=/^((before|after)(All|Each)$|use[A-Z])/]',
            message: 'A worker loads a helper only once. Export a function that each test file calls.',
          },
        ],
      },
    },
    // The simulator and all of src except the port adapters must be deterministic.
    {
      files: ['src/**/*.ts', 'test/simulation/harness/**/*.ts'],
      excludeFiles: ['src/platform/runtime/**'],
      rules: {
        'no-restricted-globals': restrictedGlobals(),
        'no-restricted-properties': restrictedProperties,
        'eslint-js/no-restricted-syntax': ['error', ...languageBans, ...determinismSyntaxBans],
        'no-restricted-imports': restrictedImports(),
      },
    },
    // These modules read users' files and documents.
    {
      files: ['src/{app,api,cli,compat,config}/**/*.ts', 'src/{iam/oidc,migration/iam,services/declaration}/**/*.ts'],
      // These decode only responses, tokens, cursors and headers.
      excludeFiles: [
        'src/api/http/telemetry/trace-entry.ts',
        'src/api/s3/{post-form,operations/list-objects}.ts',
        'src/app/program/supervise.ts',
        'src/cli/commands/{buckets/bucket-command,cluster/trace-command,dev/dev-readiness}.ts',
        'src/cli/commands/connection/{node-response,problem-document}.ts',
        'src/iam/oidc/jwt.ts',
      ],
      rules: {
        'eslint-js/no-restricted-syntax': ['error', ...languageBans, ...determinismSyntaxBans, ...lossyDecodingBans],
      },
    },
    // HTTP requests and responses are Node streams.
    {
      files: ['src/api/**/*.ts', 'src/compat/**/*.ts'],
      rules: {
        'no-restricted-imports': restrictedImports(gatewayModules, ['http']),
      },
    },
    {
      files: ['src/common/ports/http-exchange.ts'],
      rules: { 'no-restricted-imports': restrictedImports([], ['http']) },
    },
    // Buffer reuse has no observable effect, so it may depend on garbage collection and on the thread.
    {
      files: ['src/common/domain/bodies/body-memory.ts'],
      rules: {
        'no-restricted-globals': restrictedGlobals('FinalizationRegistry', 'WeakRef'),
        'no-restricted-imports': restrictedImports(['worker_threads']),
      },
    },
    // The composition roots need `process`. The guarded disk writes to standard error, because commands have no log.
    {
      files: ['src/app/main.ts', 'src/app/program/**/*.ts', 'src/host/guarded-disk.ts'],
      rules: { 'no-restricted-globals': restrictedGlobals('process') },
    },
    // The simulator uses setImmediate to drain microtasks between events.
    {
      files: ['test/simulation/harness/**/*.ts'],
      rules: { 'no-restricted-globals': restrictedGlobals('setImmediate') },
    },
    {
      files: [
        'test/simulation/harness/main.ts',
        'test/simulation/harness/swarm-main.ts',
        'test/simulation/harness/explore-main.ts',
      ],
      rules: { 'no-restricted-globals': restrictedGlobals('setImmediate', 'process', 'console') },
    },
    // The swarm runs in child processes.
    {
      files: ['test/simulation/harness/swarm-main.ts'],
      rules: { 'no-restricted-imports': restrictedImports(['child_process']) },
    },

    // It loads the native module on first use.
    {
      files: ['src/common/encoding/blake3.ts'],
      rules: {
        'no-restricted-imports': restrictedImports(['module']),
        'no-restricted-globals': restrictedGlobals('process'),
      },
    },

    {
      files: ['src/common/encoding/crc32.ts'],
      rules: { 'no-restricted-imports': 'off' },
    },

    // BlockList and the address validators do no I/O.
    {
      files: ['src/iam/access/ip-range.ts'],
      rules: {
        'no-restricted-imports': [
          'error',
          {
            paths: [
              ...listBannedImports(['net']),
              { name: 'node:net', allowImportNames: ['BlockList', 'isIPv4', 'isIPv6'], message: USE_PORT },
            ],
          },
        ],
      },
    },

    { files: ['test/support/property-testing.ts'], rules: { 'no-restricted-imports': 'off' } },
  ],
});
