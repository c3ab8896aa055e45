/** `npm run test:release`: the suites that are too slow for CI. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import path from 'node:path';
import { findK6 } from '../loadtest/runner/k6-binary.ts';
import { checkDrivePrerequisites } from '../test/bench/hardware/model-drive.ts';
import { requireKubeContext } from '../test/deploy/kube/kube-context.ts';
import { requireProgram } from '../test/e2e/clients/installed.ts';
import { BROWSER_PATH } from '../test/e2e/console/console-fixture.ts';
import { requireOldCommit } from '../test/e2e/upgrade/old-build.ts';
import { CODED_COMPONENTS, type Component } from '../test/simulation/harness/component-swarm.ts';
import { exitWithUsage, parseToolArguments } from '../test/support/tool-arguments.ts';

interface Suite {
  readonly description: string;
  /** Throws if a prerequisite is missing. */
  readonly checkPrerequisites?: () => void;
  /** The commands to run, each as a list of arguments to `node`. */
  readonly commands: readonly (readonly string[])[];
  readonly environment?: Readonly<Record<string, string>>;
  /**
   * Requires TEST_KUBE_CONTEXT, and passes the `DHT_TEST_*` variables on. Other suites start local nodes, which reject
   * unknown `DHT_*` variables.
   */
  readonly usesKubernetes?: boolean;
  /** The variables without which the suite's tests that cut off a host are not run. */
  readonly hooks?: readonly string[];
}

const ROOT = path.resolve(import.meta.dirname, '..');
const s3TestsDir = resolveClone('S3_TESTS_DIR');
const minioGoDir = resolveClone('MINIO_GO_DIR');

const JEST = ['node_modules/jest/bin/jest.js'];
const LOCAL_PROJECTS = ['fast', 'install', 'slow', 'chaos', 'clients', 'browser'];
const SWARM = ['test/simulation/harness/swarm-main.ts', '--from', 'random', '--jobs', '2'];
const COMPONENT_SEEDS: Readonly<Record<Component, number>> = {
  registers: 1000,
  layouts: 1000,
  membership: 1000,
  s3: 10_000,
  's3-retries': 2000,
  's3-ring': 200,
  damage: 1000,
  hosts: 2000,
  backup: 100,
  restore: 100,
  notifications: 2000,
  offsite: 500,
  archive: 500,
  sessions: 200,
};

const SUITES: Readonly<Record<string, Suite>> = {
  audit: {
    description: 'an outdated Node.js, and advisories of it and the npm packages; needs internet access',
    commands: [['scripts/audit/main.ts']],
  },
  s3: {
    description: 'ceph/s3-tests; needs Python 3 and a clone in S3_TESTS_DIR',
    checkPrerequisites: () => {
      requireClone('S3_TESTS_DIR', 'requirements.txt', 'https://github.com/ceph/s3-tests');
      requireCommand('python3', '--version');
    },
    commands: [['test/e2e/s3-tests/main.ts', '--suite', s3TestsDir]],
  },
  'minio-go': {
    description: "minio-go's functional tests over HTTP and TLS; needs Go and a clone in MINIO_GO_DIR",
    checkPrerequisites: () => {
      requireClone('MINIO_GO_DIR', 'functional_tests.go', 'https://github.com/minio/minio-go');
      requireCommand('go', 'version');
    },
    commands: [
      ['test/e2e/minio-go/main.ts', '--suite', minioGoDir],
      ['test/e2e/minio-go/main.ts', '--suite', minioGoDir, '--tls'],
    ],
  },
  applications: {
    description: 'Spark with S3A, delta-rs and barman-cloud; needs Python 3, Java and PostgreSQL with pg_config',
    checkPrerequisites: () => {
      for (const program of ['python3', 'java', 'pg_config']) requireCommand(program, '--version');
    },
    commands: [[...JEST, 'clients/applications.release']],
  },
  'long-forms': {
    description: 'the long form of the suites that CI runs without a cluster; needs root and the programs in .ci/run',
    checkPrerequisites: () => {
      requireRoot();
      requireCommand('mkfs.xfs', '-V');
      requireCommand('systemd-analyze', '--version');
      requireCommand('prometheus', '--version');
      requireCommand('promtool', '--version');
      requireCommand('helm', 'version');
      if (BROWSER_PATH === null) throw new Error('Chromium is not installed.');
      (['aws', 'garage', 'mc', 'minio', 'rclone', 'restic', 'weed'] as const).forEach(requireProgram);
    },
    commands: LOCAL_PROJECTS.map((project) => [...JEST, '--selectProjects', project]),
    environment: { LONG_RUN: '1' },
  },
  'full-size': {
    description: 'the tests that have no short form and no suite of their own; needs Prometheus and Helm',
    checkPrerequisites: () => {
      requireCommand('prometheus', '--version');
      requireCommand('helm', 'version');
    },
    commands: [
      [...JEST, 'histories/real-processes.release', 'misconfigured-node.release', 'tool-arguments.release'],
      [...JEST, 'object-write-cost.release', 'multipart-availability.release', 'dashboards-on-prometheus.release'],
      [...JEST, 'memory-attacks.release'],
    ],
  },
  'file-systems': {
    description: 'the directory lock on real mounts; needs root, FUSE, and the tools of each tested file system',
    checkPrerequisites: () => {
      for (const program of ['bindfs', 'sshfs', 'mergerfs', 'mkfs.xfs', 'mkfs.exfat', 'mount.exfat-fuse', 'mkfs.ntfs'])
        requireCommand('which', program);
    },
    commands: [[...JEST, 'file-systems.release']],
  },
  mutation: {
    description: 'mutation testing of the checks that guard deletions and permissions',
    commands: [['scripts/mutation/main.ts']],
  },
  fuzz: {
    description: 'the fuzzers with more inputs and random seeds',
    commands: [[...JEST, 'test/integration/fuzz', 'test/integration/migration/import.slow']],
    environment: { LONG_RUN: '1', PROPERTY_SEED: 'random' },
  },
  differential: {
    description: '200 seeds of requests, policies, lifecycle rules and URLs compared with MinIO; needs minio',
    checkPrerequisites: () => void requireProgram('minio'),
    commands: [[...JEST, 'differential.clients']],
    environment: { LONG_RUN: '1' },
  },
  'minio-policies': {
    description: '20 seeds of converted and newly written policies compared with MinIO; needs minio and mc',
    checkPrerequisites: () => void [requireProgram('minio'), requireProgram('mc')],
    commands: [[...JEST, 'minio-volume/policies.release']],
  },
  swarm: {
    description: 'every deterministic simulation, with thousands of new seeds; -- --from N fixes the first seed',
    commands: [
      [...SWARM, '--seeds', '1000'],
      [...SWARM, '--code', 'random', '--seeds', '1000'],
      ...CODED_COMPONENTS.map((part) => [
        ...SWARM,
        '--part',
        part,
        '--code',
        'random',
        '--seeds',
        String(COMPONENT_SEEDS[part]),
      ]),
      ...Object.entries(COMPONENT_SEEDS).map(([part, seeds]) => [...SWARM, '--part', part, '--seeds', String(seeds)]),
    ],
  },
  chaos: {
    description: 'every local chaos scenario, replicated and coded; needs root, and an idle machine',
    checkPrerequisites: requireRoot,
    commands: [
      ['test/e2e/chaos/main.ts', '--all'],
      ['test/e2e/chaos/main.ts', '--all', '--coded'],
    ],
  },
  'coded-histories': {
    description: 'linearizability with 2+1 and 4+2 under overlapping process, network and membership faults',
    commands: [
      ['test/e2e/histories/main.ts', '--code', '2+1', '--nodes', '4', '--seconds', '180'],
      ['test/e2e/histories/main.ts', '--code', '4+2', '--nodes', '7', '--seconds', '180'],
    ],
  },
  'coded-soak': {
    description: 'kills, disk replacements, bit flips and conversions on six nodes with 4+2; -- --minutes N',
    commands: [['test/e2e/soak/main.ts']],
  },
  'wide-codes': {
    description: 'the coded simulations, host faults, conversions and a rebuild with 12+4',
    commands: [
      [...JEST, 'cluster/erasure-coding/wide-codes.slow', 'budgets/replacement.slow'],
      [...SWARM, '--code', '12+4', '--seeds', '20'],
      ...CODED_COMPONENTS.map((part) => [...SWARM, '--part', part, '--code', '12+4', '--seeds', '20']),
    ],
    environment: { LONG_RUN: '1' },
  },
  upgrade: {
    description:
      'rolling upgrades of replicated and coded clusters from release 0.7.0, under load; needs the full git history',
    checkPrerequisites: requireOldCommit,
    commands: [
      ['test/e2e/upgrade/main.ts'],
      ['test/e2e/upgrade/main.ts', '--nodes', '5', '--skip-gc'],
      ['test/e2e/upgrade/main.ts', '--nodes', '4', '--code', '2+2', '--skip-gc'],
      ['test/e2e/upgrade/main.ts', '--nodes', '4', '--code', '2+2', '--created-by-0.6', '--skip-gc'],
    ],
  },
  offsite: {
    description: 'replicates to MinIO and to a second cluster while killing both sides, then restores; needs minio',
    checkPrerequisites: () => void requireProgram('minio'),
    commands: [
      ['test/e2e/offsite/main.ts', '--target', 'minio'],
      ['test/e2e/offsite/main.ts', '--target', 'dht'],
    ],
  },
  providers: {
    description: 'replication with seven targets, and a backlog of 140 MiB at 2 Mbit/s; needs garage, minio and weed',
    checkPrerequisites: () => (['garage', 'minio', 'weed'] as const).forEach(requireProgram),
    commands: [[...JEST, 'providers.clients']],
    environment: { LONG_RUN: '1' },
  },
  import: {
    description: 'imports thousands of versions from MinIO while killing the importer and nodes; needs minio',
    checkPrerequisites: () => (['mc', 'minio', 'rclone'] as const).forEach(requireProgram),
    commands: [[...JEST, 'migration.clients']],
    environment: { LONG_RUN: '1' },
  },
  notifications: {
    description: 'bucket notifications while nodes and the receiver fail, and at the backlog limit; needs mc',
    checkPrerequisites: () => void requireProgram('mc'),
    commands: [['test/e2e/notifications/main.ts']],
  },
  brokers: {
    description: 'notifications to real Kafka, RabbitMQ and NATS; needs root on Debian 12, Java 17, Maven and OpenSSL',
    checkPrerequisites: () => {
      requireDebianRoot('java', 'mvn');
      requireCommand('openssl', 'version');
    },
    commands: [[...JEST, '--runInBand', 'e2e/brokers/']],
  },
  vault: {
    description: 'encryption keys in the transit engine of a real Vault; needs vault and OpenSSL',
    checkPrerequisites: () => {
      requireProgram('vault');
      requireCommand('openssl', 'version');
    },
    commands: [[...JEST, '--runInBand', 'e2e/vault/']],
  },
  drill: {
    description: 'destroys and restores a cluster with the commands of the backup guides; needs aws, mc and minio',
    checkPrerequisites: () => (['aws', 'mc', 'minio'] as const).forEach(requireProgram),
    commands: [['test/e2e/drill/main.ts']],
  },
  backup: {
    description: 'restores copies of one and four drives that were made under load; needs rsync, GNU tar and restic',
    checkPrerequisites: requireBackupTools,
    commands: [[...JEST, 'backup/file-copy.release']],
  },
  'bit-flips': {
    description: 'flips one bit at a time in the data directory of a single node, 300 times',
    commands: [['test/e2e/bit-flips/main.ts']],
  },
  'power-cuts': {
    description: 'power cuts on ext4 and XFS in index flushes, merges and compaction; needs root, xfsprogs',
    checkPrerequisites: () => {
      requireRoot();
      for (const program of ['mkfs.ext4', 'mkfs.xfs', 'xfs_io']) requireCommand(program, '-V');
      requireOldCommit();
    },
    commands: [['test/e2e/power-cuts/main.ts']],
  },
  kube: {
    description:
      'long chart tests and Helm upgrades; needs Helm, kubectl, a cluster, DHT_TEST_IMAGE and images of old releases',
    usesKubernetes: true,
    checkPrerequisites: () => {
      requireCommand('helm', 'version');
      requireCommand('kubectl', 'version', '--client');
      requireOldCommit();
      if ((process.env['DHT_TEST_OLD_IMAGE'] ?? '') === '')
        throw new Error('Set DHT_TEST_OLD_IMAGE to an image of release 0.7.0.');
      if ((process.env['DHT_TEST_OLDER_IMAGES'] ?? '') === '')
        throw new Error('Set DHT_TEST_OLDER_IMAGES to images of releases before 0.7.0, such as dht:0.3.0,dht:0.6.0.');
    },
    hooks: ['DHT_TEST_NODE_CUT', 'DHT_TEST_NODE_HEAL'],
    commands: [
      [...JEST, '--selectProjects', 'kube'],
      [...JEST, 'snapshot-restore.release'],
      [...JEST, 'web-identity.release'],
      [...JEST, 'declaration.release'],
      [...JEST, 'upgrade.release'],
    ],
    environment: { LONG_RUN: '1' },
  },
  'kube-drill': {
    description:
      'maintenance procedures in random order under load; needs Helm, kubectl, three hosts and DHT_TEST_IMAGE',
    usesKubernetes: true,
    checkPrerequisites: () => {
      requireCommand('helm', 'version');
      requireCommand('kubectl', 'version', '--client');
    },
    commands: [['test/deploy/kube/drill-main.ts']],
  },
  'kube-backup': {
    description: 'the backup suite on three pods; also needs root, Helm, kubectl, and local volumes on this machine',
    usesKubernetes: true,
    checkPrerequisites: () => {
      requireRoot();
      requireCommand('helm', 'version');
      requireCommand('kubectl', 'version', '--client');
      requireBackupTools();
    },
    commands: [[...JEST, 'kube/file-copy.release']],
  },
  'kube-guide': {
    description: 'the commands of the Kubernetes guide; needs Helm, kubectl, aws, k6, Prometheus and three hosts',
    usesKubernetes: true,
    checkPrerequisites: () => {
      requireHelmAndK6();
      requireCommand('kubectl', 'version', '--client');
      requireCommand('prometheus', '--version');
      requireProgram('aws');
    },
    hooks: ['DHT_TEST_NODE_KILL', 'DHT_TEST_NODE_START'],
    commands: [[...JEST, 'kube/guide.release']],
  },
  'coded-kube': {
    description: 'installs 2+1, scales it and kills pods under k6; needs Helm, k6, a cluster and DHT_TEST_IMAGE',
    usesKubernetes: true,
    checkPrerequisites: requireHelmAndK6,
    commands: [
      ['test/e2e/chaos/cluster-main.ts', '--coded', '--k6', '--scenario', 'scale-pods', '--scenario', 'kill-pod'],
    ],
  },
  'kill-pod': {
    description: 'ten pod kills with all limits enforced; needs Helm, k6, an idle cluster and DHT_TEST_IMAGE',
    usesKubernetes: true,
    checkPrerequisites: requireHelmAndK6,
    commands: [['test/e2e/chaos/cluster-main.ts', '--scenario', 'kill-pod', '--kills', '10', '--k6']],
  },
  'minio-compat': {
    description: 'MinIO compose services and StatefulSet as Pods; needs mc, curl, a cluster and DHT_TEST_COMPAT_IMAGE',
    usesKubernetes: true,
    checkPrerequisites: () => {
      requireProgram('mc');
      requireCommand('curl', '--version');
      if ((process.env['DHT_TEST_COMPAT_IMAGE'] ?? '') === '')
        throw new Error('Set DHT_TEST_COMPAT_IMAGE to an image built with --target minio-compat.');
    },
    commands: [[...JEST, '--runInBand', 'minio-compat.release', 'minio-statefulset.release']],
  },
  'minio-takeover': {
    description: 'the chart replaces a Helm release of MinIO; needs Helm, kubectl, mc and DHT_TEST_MINIO_IMAGE',
    usesKubernetes: true,
    checkPrerequisites: () => {
      requireCommand('helm', 'version');
      requireCommand('kubectl', 'version', '--client');
      requireProgram('mc');
      if ((process.env['DHT_TEST_MINIO_IMAGE'] ?? '') === '')
        throw new Error('Set DHT_TEST_MINIO_IMAGE to an image that has "minio" on its PATH.');
    },
    commands: [[...JEST, 'minio-takeover.release']],
  },
  'minio-volume': {
    description: 'reads and converts the drives of real MinIO releases; needs mc, and MINIO_RELEASES_DIR',
    checkPrerequisites: () => {
      requireProgram('mc');
      if (!existsSync(process.env['MINIO_RELEASES_DIR'] ?? ''))
        throw new Error('Set MINIO_RELEASES_DIR; see docs/internals/minio-format.md.');
    },
    commands: [
      [...JEST, 'minio-volume.release'],
      [...JEST, 'minio-volume/conversion.release'],
    ],
  },
  'minio-fs-volume': {
    description: "reads and converts volumes of MinIO's file system mode; needs mc, and MINIO_FS_RELEASES_DIR",
    checkPrerequisites: () => {
      requireProgram('mc');
      if (!existsSync(process.env['MINIO_FS_RELEASES_DIR'] ?? ''))
        throw new Error('Set MINIO_FS_RELEASES_DIR; see docs/internals/minio-format.md.');
    },
    commands: [[...JEST, 'minio-volume/fs-mode.release']],
  },
  'minio-deletion': {
    description: 'kills conversions that delete the files of nearly full volumes; needs root and MINIO_RELEASES_DIR',
    checkPrerequisites: () => {
      if (process.getuid?.() !== 0 || !existsSync(process.env['MINIO_RELEASES_DIR'] ?? ''))
        throw new Error('Run as root, and set MINIO_RELEASES_DIR; see docs/internals/minio-format.md.');
    },
    commands: [[...JEST, 'minio-volume/deletion.release']],
  },
  standby: {
    description: 'an idle server causes no I/O on real block devices; takes 42 minutes, and needs root and mergerfs',
    checkPrerequisites: () => {
      if (process.getuid?.() !== 0) throw new Error('Run as root.');
      requireCommand('which', 'mergerfs');
    },
    commands: [[...JEST, 'platforms/standby.release']],
  },
  'minio-cluster': {
    description: 'dht server on several drives and hosts: formation, wiped hosts, pools and replaced drives',
    commands: [[...JEST, 'minio-cluster.release']],
  },
  systemd: {
    description: 'the archive and its unit under a real systemd; needs root on Debian 12, and debootstrap',
    checkPrerequisites: () => requireDebianRoot('debootstrap'),
    commands: [[...JEST, 'platforms/systemd.release']],
  },
  docker: {
    description:
      'both images and the compose files; needs root on Debian 12, debootstrap, iptables, Compose, mc and minio',
    checkPrerequisites: () => {
      requireDebianRoot('debootstrap', 'iptables');
      (['docker-compose', 'mc', 'minio'] as const).forEach(requireProgram);
    },
    commands: [[...JEST, 'platforms/docker.release']],
  },
  arm64: {
    description: 'the arm64 archive under QEMU; needs root on Debian 12, Linux 6.7 and mc',
    checkPrerequisites: () => {
      requireDebianRoot();
      requireProgram('mc');
    },
    commands: [[...JEST, 'platforms/arm64.release']],
  },
  keycloak: {
    description: 'console sign-in and web identity with a real Keycloak; needs root, Java 17, Chromium, curl and mc',
    checkPrerequisites: () => {
      requireRoot();
      for (const program of ['java', 'curl']) requireCommand(program, '--version');
      if (BROWSER_PATH === null) throw new Error('Chromium is not installed.');
      requireProgram('mc');
    },
    commands: [[...JEST, 'platforms/keycloak.release']],
  },
  'coded-uploads': {
    description: 'fails a replica at every moment of a coded write, and during 1 GiB uploads; measures the disk use',
    commands: [
      [...JEST, 'cluster/erasure-coding/coded-write-faults'],
      [...JEST, 'coding/uploads.release'],
    ],
    environment: { LONG_RUN: '1' },
  },
  demo: {
    description: 'multi-gigabyte objects on real processes, with bounded memory',
    commands: [['test/e2e/demo/real.ts']],
  },
  bench: {
    description: 'the default benchmarks; fails only if a benchmark cannot run, so compare the results manually',
    commands: [['test/bench/main.ts']],
  },
  aging: {
    description: 'four compressed months of writes and expiry, in which no cost may grow; needs an idle machine',
    commands: [['test/bench/main.ts', 'aging', '--short']],
  },
  index: {
    description: 'memory, start time and index I/O with up to 3 million keys; needs root, FUSE, cc and mkfs.xfs',
    checkPrerequisites: checkDrivePrerequisites,
    commands: [['test/bench/main.ts', 'index', '--keys', '0.5,3']],
  },
  hardware: {
    description: 'seeks on model hard disks and round trips between nodes; needs root, FUSE, cc, mkfs.xfs and minio',
    checkPrerequisites: () => {
      checkDrivePrerequisites();
      requireProgram('minio');
    },
    commands: [
      ['test/bench/main.ts', 'disks'],
      ['test/bench/main.ts', 'network'],
    ],
  },
};

const USAGE = `Usage: npm run test:release -- [SUITE...]
       npm run test:release -- SUITE -- ARGUMENT...

Runs the given suites, or all of them, which takes hours. If a prerequisite of a selected suite is missing, the command
fails before it runs anything. Arguments after a second -- are passed to the suite. The Kubernetes suites need
TEST_KUBE_CONTEXT, and report tests that lack a hook to cut off a host as not run.

${Object.entries(SUITES)
  .map(([name, { description }]) => `  ${name.padEnd(17)}${description}`)
  .join('\n')}`;

function resolveClone(variable: string): string {
  // npm runs scripts in the package root; INIT_CWD is where the user invoked it.
  return path.resolve(process.env['INIT_CWD'] ?? '', process.env[variable] ?? '');
}

function requireClone(variable: string, markerFile: string, repository: string): void {
  if ((process.env[variable] ?? '') === '' || !existsSync(path.join(resolveClone(variable), markerFile)))
    throw new Error(`Set ${variable} to a clone of ${repository}.`);
}

function requireCommand(program: string, ...args: readonly string[]): void {
  if (spawnSync(program, args).status !== 0) throw new Error(`${program} is not on the PATH.`);
}

function requireHelmAndK6(): void {
  requireCommand('helm', 'version');
  const k6 = findK6(process.env);
  if (k6.kind === 'missing') throw new Error(k6.reason);
}

function requireBackupTools(): void {
  (['rsync', 'tar', 'restic'] as const).forEach(requireProgram);
}

function requireRoot(): void {
  if (process.getuid?.() !== 0) throw new Error('Run this suite as root.');
}

function requireDebianRoot(...programs: readonly string[]): void {
  requireRoot();
  for (const program of ['apt-get', 'curl', ...programs]) requireCommand(program, '--version');
}

function describeTestsNotRun({ hooks = [] }: Suite): string {
  const unset = hooks.filter((name) => (process.env[name] ?? '') === '');
  return unset.length === 0 ? '' : `; not run: the tests that need ${unset.join(' and ')}`;
}

function runNode(args: readonly string[], { environment, usesKubernetes = false }: Partial<Suite> = {}): boolean {
  console.log(`=== node ${args.join(' ')}`);
  const inherited = Object.entries(process.env).filter(([name]) => usesKubernetes || !name.startsWith('DHT_TEST_'));
  const env = { ...Object.fromEntries(inherited), ...environment };
  return spawnSync(process.execPath, args, { cwd: ROOT, env, stdio: 'inherit' }).status === 0;
}

const suiteArguments = process.argv.includes('--') ? process.argv.splice(process.argv.indexOf('--')).slice(1) : [];
const { positionals } = parseToolArguments(USAGE, { allowPositionals: true, options: {} });
const selected = (positionals.length > 0 ? positionals : Object.keys(SUITES)).map(
  (name) =>
    Object.entries(SUITES).find(([suiteName]) => suiteName === name) ??
    exitWithUsage(USAGE, `Unknown suite "${name}".`),
);

const missing = selected.flatMap(([name, { checkPrerequisites, usesKubernetes = false }]) => {
  try {
    if (usesKubernetes) requireKubeContext();
    checkPrerequisites?.();
    return [];
  } catch (error) {
    return [`${name}: ${error instanceof Error ? error.message : String(error)}`];
  }
});
if (missing.length > 0) {
  console.error(`Missing prerequisites:\n${missing.join('\n')}`);
  process.exit(1);
}
if (!runNode(['scripts/build.ts'])) process.exit(1);

const results = selected.map(([name, suite]) => {
  const startedAt = performance.now();
  const isPassed = suite.commands.map((args) => runNode([...args, ...suiteArguments], suite)).every(Boolean);
  return { name, suite, isPassed, seconds: Math.round((performance.now() - startedAt) / 1000) };
});
console.log();
for (const { name, suite, isPassed, seconds } of results)
  console.log(
    `${name.padEnd(17)}${String(seconds).padStart(6)} s  ${isPassed ? 'ok' : 'FAILED'}${describeTestsNotRun(suite)}`,
  );
const failed = results.filter(({ isPassed }) => !isPassed).length;
console.log(`${results.length - failed} passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;
