/**
 * Mutants of the checks that keep the drive supervisor from using the wrong directory or creating a second cluster.
 * Each entry is [description of the bug, original code, replacement].
 */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/unit/host/drives/drives.test.ts'];
const DIRECTORY_TESTS = ['test/unit/host/drives/drive-directory.test.ts'];
const MOUNT_TESTS = ['test/unit/platform/runtime/disk/mounts.test.ts'];
const DIRECT_READ_TESTS = ['test/unit/kv/bodies/read/direct-reads.test.ts'];
const SERVICE_TESTS = ['test/simulation/cluster/membership/drive-service.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/host/drives/drive-plan.ts', TESTS, [
    ['a cluster is created beside an unreadable drive', 'isUnused && hiding !== undefined &&', 'false &&'],
    ['a replaced drive bootstraps', 'initialPorts.includes(port) ? initialCount : 0', 'nodes.length'],
    ['a bootstrap is repeated', '{ ...manifest, initialPorts: [] }', 'manifest'],
    ['stray files count as a drive', '|| drive.hasNodeData', '|| drive.nodeDirectories.length > 0'],
    ['the mount point of a known drive is used', 'if (record !== undefined) return `but', 'if (false) return `but'],
    ['an unmounted file system is used', 'if (drive.isUnmounted)', 'if (false)'],
    ['the root file system is used', 'drive.isOnRootDevice && expectsDataDrive', 'false'],
    ['a malformed manifest is ignored', 'parseManifest(drive.manifestText) === null', 'false'],
    ['a revoked secret spreads from an absent drive', 'marked.length > 0 ? marked : readable', 'readable'],
    ['a copy of a node runs', 'if (rival !== undefined)', 'if (false)'],
    ['the port of a removed drive is reused', '[...nodes, ...holders].map', 'holders.map'],
    ['each drive is a machine', "settings.machine || advertised.host.replaceAll(':', '-')", 'settings.machine'],
  ]),
  ...createMutants('src/platform/runtime/disk/mounts.ts', MOUNT_TESTS, [
    ['the mount of the last start is ignored', 'if (mountPoint !== mount.mountPoint) return true;', ''],
    ['a store beneath the mount is served', 'nodeId === ignoredNodeId', 'ignoredNodeId !== undefined'],
    ["a container's bare mount point is used", "(root === '/' || mount.root.endsWith(root))", 'false'],
    ['records are written through a symbolic link', 'if (!(await isOwnDirectory(directory))) return false;', ''],
  ]),
  ...createMutants('src/platform/runtime/disk/drive-files.ts', DIRECTORY_TESTS, [
    [
      'a node writes to a bare mount point',
      'rejectIfUnmounted(this.#dataDirectory, this.#directoryId)',
      'Promise.resolve()',
    ],
    ['the manifest is written to a bare mount point', 'await rejectIfUnmounted(directory, directoryId);', ''],
  ]),
  ...createMutants(
    'src/platform/runtime/disk/drive-io.ts',
    ['test/unit/platform/runtime/disk/drive-io.test.ts'],
    [
      ['a drive takes every thread', 'read + other < this.#threadsMax', 'true'],
      ['a lock is released under a running write', 'await this.#idle.promise', 'await null'],
      [
        'an ended node goes on writing',
        'if (this.#idle !== null) return;\n      if (this.#hasThread',
        'if (this.#hasThread',
      ],
    ],
  ),
  ...createMutants(
    'src/host/drives/shared-process.ts',
    ['test/unit/host/drives/drive.test.ts'],
    [
      ['one node takes its process down', '!this.#isSilent(child) && child.runs', 'false && child.runs'],
      ['a blocked process has released its drives', ', whenReleased: child.process.exited', ''],
    ],
  ),
  ...createMutants('src/kv/bodies/read/direct-reads.ts', DIRECT_READ_TESTS, [
    ['direct reads: a rejected file is read', "reply?.state !== 'intact' ||", 'reply === null ||'],
    ['direct reads: a lease never ends', 'elapsedMs(lease.probedAt, now) >= LEASE_MS', 'false'],
    ['direct reads: another shard is accepted', 'isSameShard(metadata.shard, shard)', 'true'],
    ['direct reads: only the first cell of a batch is verified', 'return buffers.every(', 'return buffers.some('],
  ]),
  ...createMutants(
    'src/kv/bodies/read/direct-reads.ts',
    ['test/simulation/cluster/erasure-coding/direct-reads.slow.test.ts'],
    [
      [
        'direct reads: stripes that failed are served',
        '(await Promise.all(reads)).includes(null)',
        '!(await Promise.all(reads))',
      ],
    ],
  ),
  ...createMutants('src/kv/bodies/read/drive-threads.ts', DIRECT_READ_TESTS, [
    ['direct reads: one drive takes every thread', 'this.#threadsMax >> 1', 'this.#threadsMax'],
  ]),
  ...createMutants('src/node/lifecycle/administration/drive-service.ts', SERVICE_TESTS, [
    ['service: a needed drive goes offline', "needsCheck = action === 'offline' ||", 'needsCheck ='],
    ['service: a needed drive is replaced', "(action === 'replace' && state !== 'running')", 'false'],
    ["service: another command's claim is ignored", 'canSpare([member, ...claimed])', 'canSpare([member])'],
    ['service: a cached report counts', '|| !responders.has(nodeId)', ''],
    ['service: a stopping drive is released', "if (result.state !== 'stopping') await", 'await'],
  ]),
  ...createPermissionMutants('drives', [
    ['service: an operator takes a drive offline', 'TakeDriveOffline', 'operator'],
    ['service: an operator replaces a drive', 'ReplaceDrive', 'operator'],
  ]),
  ...createMutants(
    'src/app/program/foreign-volume.ts',
    ['test/unit/app/program/foreign-volume.test.ts'],
    [['a former drive starts empty', 'names.includes(MANIFEST_FILE)', 'false']],
  ),
];
