/**
 * Enforces the layering of `src`.
 *
 * Each module (a directory listed in `MODULES`) has a rank, which is its layer number. A module may import only the
 * lower-ranked modules that `MAY_IMPORT` lists for it. Third-party packages and Node's I/O modules are confined to a
 * few modules, so that the simulator depends on none of them.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import path from 'node:path';
import ts from 'typescript';

const ROOT = path.resolve(import.meta.dirname, '../..');

/** Module names and their directories. The simulator is ranked too, because it runs production code. */
const MODULES = {
  domain: 'src/common/domain',
  encoding: 'src/common/encoding',
  operations: 'src/common/operations',
  ports: 'src/common/ports',
  pacing: 'src/common/pacing',
  seal: 'src/common/seal',
  s3Client: 'src/common/s3-client',
  protocol: 'src/rpc/protocol',
  peer: 'src/rpc/peer',
  storage: 'src/storage',
  ring: 'src/cluster/ring',
  layout: 'src/cluster/layout',
  liveness: 'src/cluster/liveness',
  membership: 'src/cluster/membership',
  driver: 'src/cluster/membership/driver',
  register: 'src/kv/register',
  bodies: 'src/kv/bodies',
  replication: 'src/kv/replication',
  repair: 'src/kv/repair',
  offline: 'src/kv/offline',
  directoryUpgrade: 'src/upgrade/directory',
  profileUpgrade: 'src/upgrade/profile',
  status: 'src/node/status',
  lifecycle: 'src/node/lifecycle',
  access: 'src/iam/access',
  documents: 'src/documents',
  identity: 'src/iam/identity',
  encryption: 'src/model/encryption',
  oidc: 'src/iam/oidc',
  sts: 'src/iam/sts',
  tokenUpgrade: 'src/upgrade/tokens',
  peerUpgrade: 'src/upgrade/peers',
  records: 'src/model/records',
  buckets: 'src/model/buckets',
  transaction: 'src/model/transaction',
  uploads: 'src/model/uploads',
  objects: 'src/model/objects',
  jobs: 'src/model/jobs',
  fsck: 'src/maintenance/fsck',
  restore: 'src/maintenance/restore',
  export: 'src/maintenance/export',
  objectUpgrade: 'src/upgrade/objects',
  bucketReplication: 'src/services/bucket-replication',
  notifications: 'src/services/notifications',
  configBackup: 'src/maintenance/config-backup',
  declaration: 'src/services/declaration',
  model: 'src/model/object-model.ts',
  api: 'src/api',
  minio: 'src/compat/minio',
  commands: 'src/cli/commands',
  copy: 'src/migration/copy',
  s3Source: 'src/migration/sources/s3',
  volumeSource: 'src/migration/sources/minio-volume',
  iamImport: 'src/migration/iam',
  conversion: 'src/migration/conversion',
  minioFiles: 'src/migration/minio-files.ts',
  kubernetes: 'src/platform/kubernetes',
  metrics: 'src/platform/metrics',
  runtime: 'src/platform/runtime',
  config: 'src/config',
  host: 'src/host',
  program: 'src/app/program',
  main: 'src/app/main.ts',
  simulator: 'test/simulation/harness',
} as const;
type Module = keyof typeof MODULES;

const RANKS: readonly (readonly Module[])[] = [
  ['domain'],
  ['encoding', 'operations'],
  ['ring', 'register', 'liveness', 'protocol', 'ports', 'access'],
  ['layout', 'pacing', 'seal', 's3Client'],
  ['membership', 'storage', 'peer', 'copy'],
  ['bodies', 'driver', 's3Source', 'minioFiles', 'directoryUpgrade'],
  ['replication', 'repair', 'profileUpgrade', 'peerUpgrade', 'offline'],
  ['status', 'documents'],
  ['lifecycle', 'identity'],
  ['encryption', 'sts', 'tokenUpgrade'],
  ['records', 'oidc'],
  ['buckets'],
  ['transaction'],
  ['uploads'],
  ['objects'],
  ['jobs', 'fsck'],
  ['restore', 'export', 'objectUpgrade', 'bucketReplication', 'notifications'],
  ['model', 'declaration', 'configBackup'],
  ['api', 'commands', 'config', 'kubernetes', 'metrics', 'runtime'],
  ['minio'],
  ['iamImport', 'host'],
  ['volumeSource'],
  ['conversion'],
  ['program'],
  ['main', 'simulator'],
];

const upToRank = (rank: number): readonly Module[] => RANKS.slice(0, rank + 1).flat();

const COMMON = ['domain', 'encoding', 'ports', 'pacing', 'seal'] as const;
const MODEL_BASE = [...COMMON, 'access', 'documents', 'encryption', 'records'] as const;
const MODEL_WRITES = [...MODEL_BASE, 'buckets', 'transaction', 'uploads'] as const;
const KV_DEPENDENCIES = [...COMMON, 'protocol', 'ring', 'layout', 'register', 'storage', 'peer'] as const;

const MAY_IMPORT: Readonly<Record<Module, readonly Module[]>> = {
  domain: [],
  encoding: ['domain'],
  operations: ['domain'],
  ring: ['domain'],
  register: ['domain'],
  liveness: ['domain'],
  protocol: ['domain', 'encoding'],
  ports: ['domain'],
  access: ['domain'],
  layout: ['domain', 'ring'],
  pacing: ['domain', 'ports'],
  seal: ['domain', 'encoding', 'ports'],
  s3Client: ['domain', 'ports'],
  membership: ['domain', 'ports', 'protocol', 'liveness', 'layout', 'ring'],
  storage: ['domain', 'encoding', 'ports', 'pacing'],
  peer: ['domain', 'encoding', 'ports', 'protocol'],
  bodies: KV_DEPENDENCIES,
  driver: ['domain', 'ports', 'protocol', 'ring', 'membership', 'storage', 'peer'],
  replication: [...KV_DEPENDENCIES, 'bodies'],
  repair: [...KV_DEPENDENCIES, 'bodies'],
  offline: [...COMMON, 'ring', 'layout', 'storage', 'directoryUpgrade'],
  directoryUpgrade: [...COMMON, 'storage'],
  status: ['domain', 'encoding', 'ports', 'pacing', 'protocol', 'ring', 'layout', 'membership', 'storage', 'peer'],
  peerUpgrade: ['domain', 'ports', 'storage', 'peer', 'directoryUpgrade'],
  profileUpgrade: ['domain', 'protocol', 'layout', 'peer', 'driver'],
  documents: ['domain', 'ports'],
  encryption: ['domain', 'encoding', 'ports', 'documents', 'identity'],
  identity: ['domain', 'ports', 'pacing', 'access', 'documents'],
  sts: ['domain', 'ports', 'access', 'identity'],
  tokenUpgrade: ['domain', 'ports', 'pacing', 'access', 'documents', 'identity'],
  records: ['domain', 'encoding', 'access', 'encryption'],
  oidc: ['domain', 'ports', 'pacing', 'access', 'documents', 'identity', 'sts'],
  buckets: MODEL_BASE,
  transaction: [...MODEL_BASE, 'buckets'],
  uploads: [...MODEL_BASE, 'buckets', 'transaction'],
  objects: MODEL_WRITES,
  jobs: [...MODEL_WRITES, 'objects'],
  fsck: [...MODEL_WRITES, 'objects', 'directoryUpgrade'],
  restore: MODEL_WRITES,
  objectUpgrade: [...MODEL_WRITES, 'identity', 'directoryUpgrade'],
  export: [...MODEL_WRITES, 'objects'],
  bucketReplication: [...MODEL_WRITES, 's3Client', 'objects', 'jobs'],
  notifications: [...MODEL_WRITES, 's3Client', 'jobs'],
  model: [...MODEL_WRITES, 'objects', 'jobs'],
  configBackup: [...MODEL_BASE, 'identity', 'buckets', 'bucketReplication'],
  declaration: [...MODEL_BASE, 'identity', 'buckets'],
  lifecycle: upToRank(7),
  api: [
    ...MODEL_WRITES,
    'operations',
    'status',
    'identity',
    'oidc',
    'sts',
    'objects',
    'jobs',
    'fsck',
    'bucketReplication',
    'notifications',
    'configBackup',
    'declaration',
    'model',
  ],
  kubernetes: ['domain', 'ports', 'pacing', 'status'],
  metrics: ['domain', 'ports'],
  runtime: COMMON,
  config: ['domain', 'ports', 'access'],
  commands: ['domain', 'encoding', 'operations', 'ports', 'access', 's3Client', 'copy', 's3Source', 'minioFiles'],
  minio: [...upToRank(17), 'api', 'config'],
  copy: ['domain', 'operations', 'ports', 'access', 's3Client'],
  s3Source: ['domain', 'ports', 's3Client', 'copy'],
  minioFiles: ['domain', 'copy'],
  iamImport: ['domain', 'encoding', 'operations', 'access', 'copy', 'documents', 'identity', 'api', 'minio'],
  volumeSource: ['domain', 'encoding', 'ports', 's3Client', 'copy', 'api', 'runtime', 'minio', 'iamImport'],
  conversion: [
    ...COMMON,
    's3Client',
    'storage',
    'copy',
    'documents',
    'minioFiles',
    'lifecycle',
    'identity',
    'api',
    'config',
    'runtime',
    'minio',
    'host',
    'volumeSource',
  ],
  host: [...upToRank(17), 'api', 'config', 'runtime', 'minio'],
  program: upToRank(22),
  main: upToRank(23),
  simulator: upToRank(17),
};

/** The modules that may import each package. Unlisted packages are forbidden everywhere. */
const PACKAGE_USERS: Readonly<Record<string, readonly Module[]>> = {
  '@kubernetes/client-node': ['kubernetes'],
  '@msgpack/msgpack': ['volumeSource'],
  '@nats-io/jetstream': ['runtime'],
  '@nats-io/transport-node': ['runtime'],
  '@noble/hashes': ['encoding'],
  '@node-rs/crc32': ['encoding'],
  '@platformatic/kafka': ['runtime'],
  amqplib: ['runtime'],
  aws4: ['s3Client'],
  busboy: ['api'],
  'cli-progress': ['commands'],
  commander: ['commands'],
  'fs-native-extensions': ['runtime'],
  highwayhasher: ['volumeSource'],
  jose: ['runtime'],
  'openid-client': ['runtime'],
  'lru-cache': [
    'objectUpgrade',
    'storage',
    'bodies',
    'status',
    'documents',
    'identity',
    'sts',
    'buckets',
    'uploads',
    'jobs',
    'fsck',
    'bucketReplication',
    'notifications',
  ],
  'mime-types': ['commands', 'volumeSource'],
  'p-map': [
    's3Client',
    'objectUpgrade',
    'copy',
    'iamImport',
    'volumeSource',
    'conversion',
    'bodies',
    'encryption',
    'repair',
    'restore',
    'commands',
    'documents',
    'identity',
    'uploads',
    'objects',
    'jobs',
    'fsck',
    'bucketReplication',
    'configBackup',
    'api',
  ],
  pino: ['runtime'],
  'prom-client': ['metrics'],
  express: ['api'],
  'client-zip': ['api'],
  sax: ['api', 's3Client'],
  undici: ['runtime'],
  'xxhash-wasm': ['volumeSource'],
  yaml: ['declaration'],
  yauzl: ['iamImport', 's3Source'],
  zod: [
    'copy',
    'volumeSource',
    'iamImport',
    'conversion',
    'documents',
    'lifecycle',
    'declaration',
    'domain',
    'operations',
    'oidc',
    'fsck',
    'configBackup',
    'api',
    'commands',
    'config',
    'minio',
    'host',
    'program',
    'runtime',
  ],
};

/** Node modules that do no I/O. oxlint.config.ts restricts which of their exports may be used. */
const PURE_MODULES: ReadonlySet<string> = new Set(
  [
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
  ].map((name) => `node:${name}`),
);

/** Requests and responses are streams. oxlint.config.ts allows only type imports from node:http. */
const API_MODULES: ReadonlySet<string> = new Set(['node:http', 'node:stream', 'node:stream/promises']);

/** The simulator may also import these Node modules and test support files. */
const SIMULATOR_EXCEPTIONS = [
  // A pure function, which gives the simulated hosts the default code of `dht server`.
  /\/host-plan\.ts .*\/minio\/server\/storage-class\.ts$/,
  /\/host-run\.ts .*\/support\/builders\.ts$/,
  /\/swarm-main\.ts node:child_process$/,
  /\/main\.ts .*\/support\/case-file\.ts$/,
  /\/s3\/history\.ts node:async_hooks$/,
  /\/support\/(?:tool-arguments|memory-objects|memory-replica|register-replica|test-encryption)\.ts$/,
  /\/support\/(?:conditional-writes|test-scope|scenario|damage-scenario|silent-log)\.ts$/,
  /\/support\/(?:parse-frame|reference-shards|peek|memory-state|blocking-layouts)\.ts$/,
];

interface Import {
  /** Relative to the repository root, with forward slashes. */
  readonly file: string;
  readonly specifier: string;
}

/** Returns the innermost module that contains the file. */
function findModule(file: string): Module | undefined {
  return (Object.keys(MODULES) as Module[]).findLast((name) => `${file}/`.startsWith(`${MODULES[name]}/`));
}

const resolveTarget = ({ file, specifier }: Import): string => path.posix.join(path.posix.dirname(file), specifier);

/** Returns why the import is forbidden, or null if it is allowed. */
function checkImport({ file, specifier }: Import): string | null {
  const from = findModule(file);
  if (from === undefined) return `${file}: no module; add one to this test and to src/README.md`;
  if (from === 'simulator' && SIMULATOR_EXCEPTIONS.some((pattern) => pattern.test(`${file} ${specifier}`))) return null;

  if (specifier.startsWith('.')) {
    const to = findModule(resolveTarget({ file, specifier }));
    if (to === from || (to !== undefined && MAY_IMPORT[from].includes(to))) return null;
    return `${file}: ${from} may import ${MAY_IMPORT[from].join(', ') || 'nothing'}, not ${specifier}`;
  }
  // oxlint.config.ts limits this import to BlockList and the address validators, which do no I/O.
  if (file === 'src/iam/access/ip-range.ts' && specifier === 'node:net') return null;
  // oxlint.config.ts limits this import to types.
  if (file === 'src/common/ports/http-exchange.ts' && specifier === 'node:http') return null;
  // It reads only `isMainThread`.
  if (file === 'src/common/domain/bodies/body-memory.ts' && specifier === 'node:worker_threads') return null;
  // Only `require` loads a module on first use without making every hash asynchronous.
  if (file === 'src/common/encoding/blake3.ts' && specifier === 'node:module') return null;
  if (isBuiltin(specifier)) {
    const isAllowed =
      from === 'runtime' ||
      PURE_MODULES.has(specifier) ||
      ((from === 'api' || from === 'minio') && API_MODULES.has(specifier));
    return isAllowed ? null : `${file}: ${specifier} is allowed only in runtime`;
  }
  const packageName = specifier.split('/', specifier.startsWith('@') ? 2 : 1).join('/');
  return PACKAGE_USERS[packageName]?.includes(from) === true ? null : `${file}: ${from} may not import ${specifier}`;
}

function parseImports(file: string, text: string): readonly Import[] {
  return ts.preProcessFile(text).importedFiles.map(({ fileName }) => ({ file, specifier: fileName }));
}

function listSources(directory: string): readonly string[] {
  return readdirSync(path.join(ROOT, directory), { recursive: true, encoding: 'utf8' })
    .map((file) => `${directory}/${file.replaceAll(path.sep, '/')}`)
    .filter((file) => file.endsWith('.ts'));
}

function readImports(directory: string): readonly Import[] {
  return listSources(directory).flatMap((file) => parseImports(file, readFileSync(path.join(ROOT, file), 'utf8')));
}

/** Returns each cycle as `a -> b -> a`. */
function findCycles(edges: readonly (readonly [from: string, to: string])[]): readonly string[] {
  const outgoing = Map.groupBy(edges, ([from]) => from);
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (node: string, stack: readonly string[]): void => {
    if (stack.includes(node)) {
      cycles.push([...stack.slice(stack.indexOf(node)), node].join(' -> '));
    } else if (!visited.has(node)) {
      for (const [, to] of outgoing.get(node) ?? []) visit(to, [...stack, node]);
      visited.add(node);
    }
  };
  for (const node of outgoing.keys()) visit(node, []);
  return cycles;
}

describe('import ranks', () => {
  const sourceImports = readImports('src');
  const fileEdges = sourceImports
    .filter(({ specifier }) => specifier.startsWith('.'))
    .map((entry) => [entry.file, resolveTarget(entry)] as const);

  test('src and the simulator import only allowed modules', () => {
    for (const imports of [sourceImports, readImports(MODULES.simulator)]) {
      expect(imports.length).toBeGreaterThan(500);
      expect(imports.map(checkImport).filter((violation) => violation !== null)).toEqual([]);
    }
  });

  test('files in src have no import cycles', () => {
    expect(findCycles(fileEdges)).toEqual([]);
  });

  test('the top-level directories of src have no import cycles', () => {
    const toDirectory = (file: string): string => file.split('/', 2).join('/');
    const edges = fileEdges.map(([from, to]) => [toDirectory(from), toDirectory(to)] as const);
    expect(findCycles(edges.filter(([from, to]) => from !== to))).toEqual([]);
  });

  test('the folders of src/storage import in one direction', () => {
    // The files at the top come last.
    const order = [
      'io',
      'space',
      'tables',
      'log',
      'index',
      'bodies',
      'maintenance',
      'directory',
      'backup',
      'store',
      '',
    ];
    const getRank = (file: string): number => order.indexOf(/^src\/storage\/(\w+)\//.exec(file)?.[1] ?? '');
    const edges = fileEdges.filter((edge) => edge.every((file) => findModule(file) === 'storage'));
    expect(edges.filter(([from, to]) => getRank(to) < 0 || getRank(to) > getRank(from))).toEqual([]);
  });

  test('every source file belongs to a module', () => {
    expect(listSources('src').filter((file) => findModule(file) === undefined)).toEqual([]);
  });

  test('src/README.md lists every module with its rank', () => {
    const rows = readFileSync(path.join(ROOT, 'src/README.md'), 'utf8').matchAll(/^\| `(\S+)` \| (\d+) \|/gm);
    const ranked = RANKS.flatMap((names, rank) => names.map((name) => `${MODULES[name]} ${rank}`));
    expect(new Set(rows.map(([, directory, rank]) => `src/${directory} ${rank}`))).toEqual(
      new Set(ranked.filter((entry) => entry.startsWith('src/'))),
    );
  });

  test('every module is ranked and may import only lower ranks', () => {
    const findRank = (name: string): number => RANKS.findIndex((names) => names.includes(name as Module));
    const upwardImports = Object.entries(MAY_IMPORT).flatMap(([from, allowed]) =>
      allowed.filter((to) => findRank(to) >= findRank(from)).map((to) => `${from} -> ${to}`),
    );
    expect(upwardImports).toEqual([]);
    expect(RANKS.flat().sort()).toEqual(Object.keys(MODULES).sort());
  });
});

describe('the import checker', () => {
  test.each([
    ['of a higher rank', 'src/cluster/ring/a.ts', '../membership/b.ts'],
    ['of the same rank', 'src/kv/replication/a.ts', '../repair/b.ts'],
    ['of an unlisted lower rank', 'src/storage/log/a.ts', '../../rpc/protocol/b.ts'],
    ['of a nested module of a higher rank', 'src/cluster/membership/a.ts', './driver/b.ts'],
    ['of the restore by the model', 'src/model/object-model.ts', './restore/b.ts'],
    ['of the simulator', 'src/app/main.ts', '../../test/simulation/harness/b.ts'],
    ['of the runtime by the simulator', 'test/simulation/harness/a.ts', '../../../src/platform/runtime/b.ts'],
    ['of the entry point', 'src/node/lifecycle/a.ts', '../../app/main.ts'],
    ['of a test file', 'src/node/lifecycle/a.ts', '../../../test/unit/b.ts'],
    ['outside any module', 'src/util/a.ts', '../common/domain/b.ts'],
    ['of a package outside its modules', 'src/node/status/a.ts', 'express'],
    ['of a scoped package outside its modules', 'src/platform/runtime/a.ts', '@kubernetes/client-node'],
    ['of an unlisted package', 'src/common/domain/a.ts', 'lodash/get'],
    ['of Node I/O outside the runtime', 'src/storage/a.ts', 'node:fs/promises'],
    ['of Node I/O without the node: prefix', 'src/app/main.ts', 'net'],
  ])('rejects an import %s', (_case, file, specifier) => {
    expect(checkImport({ file, specifier })).toContain(`${file}: `);
  });

  test.each([
    ['within a module', 'src/api/s3/a.ts', '../http/b.ts'],
    ['of a listed lower rank', 'src/cluster/membership/a.ts', '../liveness/b.ts'],
    ['of express in the API', 'src/api/a.ts', 'express'],
    ['of Node I/O in the runtime', 'src/platform/runtime/a.ts', 'node:fs/promises'],
    ['of a Node module without I/O', 'src/common/domain/a.ts', 'node:crypto'],
  ])('accepts an import %s', (_case, file, specifier) => {
    expect(checkImport({ file, specifier })).toBeNull();
  });

  test('reports a cycle', () => {
    const edges = ['ab', 'bc', 'cb'].map((edge) => [edge.charAt(0), edge.charAt(1)] as const);
    expect(findCycles(edges)).toEqual(['b -> c -> b']);
  });

  test('recognizes every import syntax', () => {
    const text = `
      import { a } from './a.ts';
      import type { B } from './b.ts';
      export { c } from './c.ts';
      export type { D } from './d.ts';
      export * from './e.ts';
      import './f.ts';
      const g = await import('./g.ts');
    `;
    const specifiers = parseImports('src/a.ts', text).map(({ specifier }) => specifier);
    expect(specifiers.sort()).toEqual(['./a.ts', './b.ts', './c.ts', './d.ts', './e.ts', './f.ts', './g.ts']);
  });
});
