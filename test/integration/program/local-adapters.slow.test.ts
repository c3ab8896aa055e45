import { spawn, spawnSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import * as net from 'node:net';
import * as os from 'node:os';
import * as path from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { BodySource } from '../../../src/common/domain/registers/object-operation.ts';
import type { NodeId } from '../../../src/common/domain/ids.ts';
import { FileChangedError, type FileTarget } from '../../../src/common/ports/local-files.ts';
import type { HttpClientResponse } from '../../../src/common/ports/http-client.ts';
import type { HttpResponse } from '../../../src/common/ports/http-exchange.ts';
import { HttpServer } from '../../../src/platform/runtime/http/http-server.ts';
import { NodeHttpClient } from '../../../src/platform/runtime/http/node-http-client.ts';
import { NodeLocalFiles } from '../../../src/platform/runtime/cli-files/node-local-files.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { loadLocalSecret } from '../../../src/platform/runtime/secrets/local-secret.ts';
import { SettingFiles } from '../../../src/platform/runtime/settings/setting-files.ts';
import { formatIdentity } from '../../../src/storage/directory/identity-file.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { silentLog } from '../../support/silent-log.ts';
import { HTTP_SERVER_OPTIONS } from '../../support/builders.ts';

describe('NodeLocalFiles', () => {
  const original = process.cwd();
  let directory: string;
  let files: NodeLocalFiles;

  beforeEach(() => {
    files = new NodeLocalFiles();
    directory = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), 'dht-')));
    fs.mkdirSync(path.join(directory, 'cwd'));
    process.chdir(path.join(directory, 'cwd'));
  });

  afterEach(() => {
    process.chdir(original);
    fs.rmSync(directory, { recursive: true });
  });

  /** Resolves the argument of `dht get -o` to a file target. */
  async function resolveTarget(file: string): Promise<FileTarget> {
    const destination = await files.resolveDestination(file);
    if (destination.kind !== 'file') throw new Error(`${file} is a ${destination.kind}`);
    return destination.target;
  }

  const save = (target: FileTarget, text: string): Promise<string> => saveAs(target, '1-a', text);

  async function saveAs(target: FileTarget, etag: string, text: string): Promise<string> {
    const part = await target.openPartial(etag);
    await part.append(Buffer.from(text));
    await part.finish();
    return target.path;
  }

  test('saves under the current directory, creates subdirectories and leaves no partial download file', async () => {
    expect(await save(await files.resolveTarget(['a', 'b', 'c.txt']), 'x')).toBe('a/b/c.txt');
    files = new NodeLocalFiles();
    expect(await save(await files.resolveTarget(['a', 'b', 'c.txt']), 'y')).toBe('a/b/c.txt');
    expect(fs.readFileSync('a/b/c.txt', 'utf8')).toBe('y');
    expect(fs.readdirSync('a/b')).toEqual(['c.txt']);
  });

  test('checking for a partial download creates nothing', async () => {
    expect(await (await files.resolveTarget(['a', 'b', 'c.txt'])).findPartialVersion()).toBeNull();
    expect(fs.readdirSync('.')).toEqual([]);
  });

  test.each([[['..', 'x']], [['.', 'x']], [['a/b']], [['..']], [['']]])(
    'rejects the path segments %j',
    async (segments) => {
      await expect(files.resolveTarget(segments)).rejects.toThrow('use -o FILE');
      expect(fs.readdirSync(directory)).toEqual(['cwd']);
      expect(fs.readdirSync('.')).toEqual([]);
    },
  );

  test('never follows a symlink out of the current directory', async () => {
    fs.symlinkSync('..', 'up');
    for (const segments of [
      ['up', 'x'],
      ['up', 'new', 'x'],
    ]) {
      const target = await files.resolveTarget(segments);
      await expect(target.findPartialVersion()).rejects.toThrow('is a symlink to outside');
      await expect(target.openPartial('1')).rejects.toThrow('is a symlink to outside');
    }
    fs.writeFileSync('../outside', 'kept');
    fs.symlinkSync('../outside', 'link');
    await expect((await files.resolveTarget(['link'])).openPartial('1')).rejects.toThrow(
      'link is a symlink to outside the destination directory; use -o FILE',
    );
    expect(fs.readlinkSync('link')).toBe('../outside');
    fs.symlinkSync('../../outside', '.deep.1-a.dht-part');
    await expect((await files.resolveTarget(['deep'])).openPartial('1-a')).rejects.toThrow(
      'exists and is not a regular file',
    );
    expect(fs.readFileSync('../outside', 'utf8')).toBe('kept');
    expect(fs.readdirSync('..').sort()).toEqual(['cwd', 'outside']);
  });

  test('never replaces a directory or special file', async () => {
    fs.mkdirSync('d');
    await expect((await files.resolveTarget(['d'])).openPartial('1')).rejects.toThrow('d is a directory');
    for (const directory of ['d', './d/', 'none/'])
      await expect(files.resolveDestination(directory)).rejects.toThrow(
        `${directory} is a directory; specify a file name`,
      );
    spawnSync('mkfifo', ['pipe']);
    await expect((await files.resolveTarget(['pipe'])).openPartial('1')).rejects.toThrow(
      'pipe is not a regular file; use -o FILE',
    );
    expect(fs.readdirSync('.')).toEqual(['d', 'pipe']);
  });

  test('writes through symlinks, including dangling ones', async () => {
    fs.mkdirSync('d');
    fs.writeFileSync('d/real', 'old');
    fs.symlinkSync('d/real', 'current');
    fs.symlinkSync('current', 'link-to-link');
    fs.symlinkSync('d/new', 'dangling');
    expect(await save(await resolveTarget('link-to-link'), 'by -o')).toBe('link-to-link');
    expect(fs.readFileSync('d/real', 'utf8')).toBe('by -o');
    await save(await files.resolveTarget(['current']), 'by name');
    expect(fs.readFileSync('d/real', 'utf8')).toBe('by name');
    await save(await resolveTarget('dangling'), 'new');
    expect(fs.readFileSync('d/new', 'utf8')).toBe('new');
    expect([fs.readlinkSync('current'), fs.readlinkSync('link-to-link'), fs.readlinkSync('dangling')]).toEqual([
      'd/real',
      'current',
      'd/new',
    ]);
    fs.symlinkSync('circle', 'circle');
    await expect(files.resolveDestination('circle')).rejects.toThrow('circle: too many levels of symbolic links');
  });

  test('preserves permissions, owner and hard links', async () => {
    fs.writeFileSync('private', 'old', { mode: 0o600 });
    fs.writeFileSync('script', 'longer before', { mode: 0o755 });
    fs.linkSync('script', 'other-name');
    const isRoot = process.getuid?.() === 0;
    if (isRoot) fs.chownSync('private', 1234, 5678);
    const { uid, gid } = fs.statSync('private');
    const part = await (await resolveTarget('private')).openPartial('1-a');
    expect(fs.statSync('.private.1-a.dht-part').mode & 0o777).toBe(0o600);
    await part.append(Buffer.from('new'));
    await part.finish();
    expect(fs.statSync('private')).toMatchObject({ uid, gid, mode: 0o100600 });
    await save(await resolveTarget('script'), 'new');
    expect([
      fs.readFileSync('other-name', 'utf8'),
      fs.statSync('script').mode & 0o777,
      fs.statSync('script').nlink,
    ]).toEqual(['new', 0o755, 2]);
    expect(fs.readdirSync('.')).toEqual(['other-name', 'private', 'script']);
  });

  test.each<readonly [string, string, string, () => void]>([
    ['a file symlink', 'v1', 'current', () => fs.symlinkSync('v1', 'current')],
    ['a directory symlink', 'one/f', 'two/f', () => fs.symlinkSync('one', 'two')],
    [
      // Behaves like a case-insensitive file system: only the inode reveals the collision.
      'a hard link',
      'README',
      'readme',
      () => {
        fs.writeFileSync('README', 'old');
        fs.linkSync('README', 'readme');
      },
    ],
  ])('keeps the first of two objects whose paths collide through %s', async (_name, first, second, prepare) => {
    fs.mkdirSync('one');
    prepare();
    const [one, two] = [await files.resolveTarget(first.split('/')), await files.resolveTarget(second.split('/'))];
    const message = `${second} would overwrite ${first}, because both names refer to the same file; use -o FILE`;
    await save(one, 'first');
    await expect(save(two, 'second')).rejects.toThrow(message);
    expect(fs.readFileSync(first, 'utf8')).toBe('first');
    // Repeat with concurrent downloads.
    files = new NodeLocalFiles();
    const targets = [await files.resolveTarget(first.split('/')), await files.resolveTarget(second.split('/'))];
    const results = await Promise.allSettled(targets.map((target, i) => saveAs(target, `${i}-x`, `${i}`)));
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(fs.readFileSync(first, 'utf8')).toBe(results[0]?.status === 'fulfilled' ? '0' : '1');
    expect(fs.readdirSync('.', { recursive: true }).filter((name) => String(name).endsWith('part'))).toEqual([]);
  });

  test('concurrent downloads never share a partial download file', async () => {
    fs.mkdirSync('d');
    fs.symlinkSync('d/y', 'x');
    for (const etags of [
      ['1-a', '2-b'],
      ['1-a', '1-a'],
    ] as const) {
      files = new NodeLocalFiles();
      const one = await (await files.resolveTarget(['x'])).openPartial(etags[0]);
      await one.append(Buffer.from('one'));
      const target = await files.resolveTarget(['d', 'x']);
      expect(await target.findPartialVersion()).toBeNull();
      const two = await target.openPartial(etags[1]);
      await two.append(Buffer.from('2'));
      await one.finish();
      await two.finish();
      expect([fs.readFileSync('d/y', 'utf8'), fs.readFileSync('d/x', 'utf8')]).toEqual(['one', '2']);
    }
    expect(fs.readdirSync('d')).toEqual(['x', 'y']);
  });

  test('streams to pipes and devices', async () => {
    spawnSync('mkfifo', ['pipe']);
    const reader = spawn('cat', ['pipe']);
    const read = new Promise<string>((resolve) => {
      let text = '';
      reader.stdout.on('data', (bytes: Buffer) => (text += bytes.toString())).on('end', () => resolve(text));
    });
    for (const file of ['pipe', '/dev/null']) {
      const destination = await files.resolveDestination(file);
      if (destination.kind !== 'stream') throw new Error(`${file} is a ${destination.kind}`);
      const stream = await destination.open();
      for (const chunk of ['one ', 'two']) await stream.append(Buffer.from(chunk));
      await stream.close();
    }
    expect(await read).toBe('one two');
    expect(fs.statSync('pipe').isFIFO()).toBe(true);
  });

  test('writes to inherited descriptors through any of their paths', async () => {
    fs.symlinkSync('/dev/stdout', 'log');
    for (const name of ['/dev/stdout', '/dev/fd/1', 'log'])
      expect((await files.resolveDestination(name)).kind).toBe('standard-output');
    const handle = fs.openSync('inherited', 'w');
    fs.writeSync(handle, 'before ');
    const destination = await files.resolveDestination(`/dev/fd/${handle}`);
    if (destination.kind !== 'stream') throw new Error(destination.kind);
    await (await destination.open()).append(Buffer.from('after'));
    fs.closeSync(handle);
    expect(fs.readFileSync('inherited', 'utf8')).toBe('before after');
  });

  test('resumes a partial download only if the ETag is unchanged', async () => {
    const target = await resolveTarget('f');
    const part = await target.openPartial('1-a');
    await part.append(Buffer.from('half'));
    await part.abandon('keep');
    expect(await target.findPartialVersion()).toBe('1-a');
    expect(await (await resolveTarget('f.b')).findPartialVersion()).toBeNull();
    const second = await target.openPartial('1-a');
    const existingData = await second.openExisting();
    expect([second.size, (await existingData.next())?.toString(), await existingData.next()]).toEqual([
      4,
      'half',
      null,
    ]);
    await existingData.close();
    await second.append(Buffer.from('+rest'));
    await second.finish();
    expect(fs.readFileSync('f', 'utf8')).toBe('half+rest');
    await (await target.openPartial('1-a')).abandon('keep');
    await (await target.openPartial('2-b')).abandon('keep');
    expect(fs.readdirSync('.')).toEqual(['.f.2-b.dht-part', 'f']);
    await (await target.openPartial('2-b')).abandon('drop');
    expect(fs.readdirSync('.')).toEqual(['f']);
  });

  test('ignores files that resemble partial downloads, and rejects reserved target names', async () => {
    const others = ['.f.0123abc.part', '.f.1-a.part', '.f.part'];
    for (const name of others) fs.writeFileSync(name, 'precious');
    expect(await (await resolveTarget('f')).findPartialVersion()).toBeNull();
    await save(await resolveTarget('f'), 'x');
    expect(fs.readdirSync('.')).toEqual([...others, 'f']);
    const message = '.f.1-a.dht-part is reserved for partial downloads; use -o with another name';
    fs.symlinkSync('.f.1-a.dht-part', 'link');
    for (const target of [
      await files.resolveTarget(['.f.1-a.dht-part']),
      await resolveTarget('.f.1-a.dht-part'),
      await resolveTarget('link'),
    ]) {
      await expect(target.findPartialVersion()).rejects.toThrow(message);
      await expect(target.openPartial('2-b')).rejects.toThrow(message);
    }
    fs.rmSync('link');
    await (await (await resolveTarget('f')).openPartial('1-a')).abandon('keep');
    expect(await listEntries('.')).toEqual([
      '.f.0123abc.part 8',
      'skipped: .f.1-a.dht-part: it is a partial download from dht get',
      '.f.1-a.part 8',
      '.f.part 8',
      'f 1',
    ]);
  });

  test('long file names and missing or weak ETags still get distinct partial download files', async () => {
    const buildLongName = (end: string): string => `${'ä'.repeat(60)}${end}`;
    const one = await (await files.resolveTarget([buildLongName('1')])).openPartial('1-a');
    const two = await (await files.resolveTarget([buildLongName('2')])).openPartial('2-b');
    const [withWeakEtag, other] = [
      await (await files.resolveTarget(['x'])).openPartial('W/"weak"'),
      await (await files.resolveTarget(['x'])).openPartial(''),
    ];
    expect(fs.readdirSync('.')).toHaveLength(4);
    for (const part of [one, two, withWeakEtag, other]) await part.abandon('drop');
    expect(fs.readdirSync('.')).toEqual([]);
  });

  const MIB = 1024 * 1024;
  /** Large enough that the reader detects changes by timestamp. Smaller files are always read twice and compared. */
  const LARGE_FILE_BYTES = 65 * MIB;

  /** Reads a whole file, calling `change` after the first chunk. */
  async function read(
    file: string,
    change: () => void = () => undefined,
  ): Promise<{ readonly size: number | null; readonly bytes: Buffer }> {
    const handle = await files.open(file);
    const chunks: Buffer[] = [];
    try {
      for (let chunk = await handle.next(); chunk !== null; chunk = await handle.next()) {
        if (chunks.push(chunk) === 1) change();
      }
    } finally {
      await handle.close();
    }
    return { size: handle.size, bytes: Buffer.concat(chunks) };
  }

  test.each([0, 1, 262_143, 262_144, 262_145, 524_288, 700_000])(
    'reads a file of %d bytes completely',
    async (size) => {
      const bytes = randomBytes(size);
      fs.writeFileSync('f', bytes);
      const result = await read('f');
      expect([result.size, result.bytes.equals(bytes)]).toEqual([size, true]);
    },
  );

  test('rejects directories, devices and missing files', async () => {
    await expect(files.open('.')).rejects.toThrow('use -r to include all files in it');
    await expect(files.open('/dev/null')).rejects.toThrow('is not a regular file');
    await expect(files.open('none')).rejects.toThrow('ENOENT');
  });

  test.each<readonly [string, () => void]>([
    ['is overwritten', () => fs.writeFileSync('f', Buffer.alloc(LARGE_FILE_BYTES, 'b'), { flag: 'r+' })],
    ['has its first byte changed', () => fs.writeFileSync('f', 'b', { flag: 'r+' })],
    ['shrinks', () => fs.truncateSync('f', 300_000)],
    ['is truncated and rewritten', () => fs.writeFileSync('f', Buffer.alloc(2 * LARGE_FILE_BYTES, 'c'))],
  ])('fails before returning the last chunk of a file that %s during the read', async (_name, change) => {
    for (const [size, ageMs] of [
      [MIB, 0],
      [LARGE_FILE_BYTES, 0],
      [LARGE_FILE_BYTES, 3_600_000],
    ] as const) {
      fs.writeFileSync('f', Buffer.alloc(size, 'a'));
      fs.utimesSync('f', (Date.now() - ageMs) / 1000, (Date.now() - ageMs) / 1000);
      let bytesReturned = 0;
      const handle = await files.open('f');
      const readAll = async (): Promise<void> => {
        for (let chunk = await handle.next(); chunk !== null; chunk = await handle.next()) {
          if (bytesReturned === 0) change();
          bytesReturned += chunk.length;
        }
      };
      await expect(readAll()).rejects.toThrow(FileChangedError);
      expect(bytesReturned).toBeLessThan(size);
      await handle.close();
    }
  });

  const HAS_PYTHON = spawnSync('python3', ['--version']).status === 0;
  const TMPFS = 0x01021994;
  (HAS_PYTHON ? test : test.skip)('fails before returning the last chunk of a file modified through mmap', async () => {
    const program = [
      'import mmap, sys',
      "file = open('f', 'r+b')",
      'm = mmap.mmap(file.fileno(), 0)',
      "for text in b'a', b'b':",
      '  m[0:1] = m[-1:] = text',
      "  print('written', flush=True)",
      '  sys.stdin.readline()',
    ].join('\n');
    // On tmpfs, mmap writes never update timestamps, so large files cannot be checked.
    for (const size of fs.statfsSync('.').type === TMPFS ? [MIB] : [MIB, LARGE_FILE_BYTES]) {
      fs.writeFileSync('f', Buffer.alloc(size));
      const writer = spawn('python3', ['-c', program]);
      const waitForWrite = () => new Promise((resolve) => writer.stdout.once('data', resolve));
      const ended = new Promise((resolve) => writer.on('close', resolve));
      await waitForWrite();
      await new Promise((resolve) => setTimeout(resolve, 100));
      const handle = await files.open('f');
      await handle.next();
      const second = waitForWrite();
      writer.stdin.write('\n');
      await second;
      const readRest = async (): Promise<void> => {
        while ((await handle.next()) !== null);
      };
      await expect(readRest().finally(() => handle.close())).rejects.toThrow(FileChangedError);
      writer.stdin.end('\n');
      await ended;
    }
  });

  test.each([0, 5, MIB, MIB + 1])('hashes the %i bytes that it returns of a file that grows', async (size) => {
    const content = randomBytes(size);
    fs.writeFileSync('f', content);
    const file = await files.open('f', true);
    fs.appendFileSync('f', 'more');
    const chunks: Buffer[] = [];
    for (let chunk = await file.next(); chunk !== null; chunk = await file.next()) chunks.push(chunk);
    await file.close();
    expect([file.sha256, Buffer.concat(chunks).equals(content)]).toEqual([hash('sha256', content), true]);
  });

  test('returns the original content of a file that grows, changes mode or is replaced during the read', async () => {
    const original = randomBytes(MIB);
    for (const change of [
      () => fs.appendFileSync('f', 'more'),
      () => fs.chmodSync('f', 0o600),
      () => fs.rmSync('f'),
      () => {
        fs.writeFileSync('new', 'new');
        fs.renameSync('new', 'f');
      },
    ]) {
      fs.writeFileSync('f', original);
      const result = await read('f', change);
      expect([result.size, result.bytes.equals(original)]).toEqual([MIB, true]);
    }
  });

  const hasProcFiles = fs.existsSync('/proc/version') && fs.existsSync('/proc/kallsyms');
  (hasProcFiles ? test : test.skip)('reads to EOF when a file misreports its size', async () => {
    const version = fs.readFileSync('/proc/version');
    expect(await read('/proc/version')).toEqual({ size: version.length, bytes: version });
    const symbols = fs.readFileSync('/proc/kallsyms');
    const result = await read('/proc/kallsyms');
    expect(result.bytes.equals(symbols)).toBe(true);
    expect(result.size).toBe(symbols.length < 262_144 ? symbols.length : null);
  });

  /** Returns one line per entry: its name and size, or why it was omitted. */
  async function listEntries(directory: string): Promise<readonly string[]> {
    const lines = [];
    for await (const file of files.walk(directory))
      lines.push(
        'size' in file
          ? `${file.segments.join('/')} ${file.size}`
          : `${file.isError ? 'error' : 'skipped'}: ${file.path}: ${file.skipReason}`,
      );
    return lines;
  }

  test('walks a directory in sorted order and reports skipped entries', async () => {
    fs.mkdirSync('d/sub', { recursive: true });
    fs.mkdirSync('elsewhere');
    fs.writeFileSync('d/b', '12');
    fs.writeFileSync('d/sub/a', '1');
    fs.symlinkSync('b', 'd/link');
    fs.symlinkSync('sub', 'd/within');
    fs.symlinkSync('../elsewhere', 'd/without');
    fs.symlinkSync('nothing', 'd/void');
    spawnSync('mkfifo', ['d/pipe']);
    fs.writeFileSync(Buffer.from('d/caf\xe9', 'latin1'), 'x');
    expect(await listEntries('d')).toEqual([
      'b 2',
      'error: d/caf\ufffd: its name is not UTF-8; rename it',
      'link 2',
      'error: d/pipe: it is not a regular file',
      'sub/a 1',
      expect.stringMatching(/^error: d\/void: ENOENT/),
      'skipped: d/within: it is a symlink to a directory',
      'error: d/without: it is a symlink to a directory',
    ]);
    expect([await files.isDirectory('d'), await files.isDirectory('d/b')]).toEqual([true, false]);
    expect(await listEntries('none')).toEqual([expect.stringMatching(/^error: none: ENOENT/)]);
  });

  /** Creates a directory with the layout of a node's data directory. */
  function createNodeDirectory(directory: string, identity: string): void {
    fs.mkdirSync(`${directory}/log`, { recursive: true });
    fs.writeFileSync(`${directory}/node.json`, identity);
  }

  const IDENTITY = formatIdentity({
    name: 'localhost:7400',
    keyBits: 48,
    nodeId: '8df5bc053bd7b5ad67cd75c40acd8e1f' as NodeId,
    bootCount: 1,
    logSalt: '9545119cf6ede394',
    logName: 'log',
    hasLog: true,
    rejoinSeeds: [],
  });

  test("does not skip directories that only resemble a node's data directory", async () => {
    createNodeDirectory('hosts/web_01', '{"run_list":[]}');
    fs.mkdirSync('hosts/web_02/log', { recursive: true });
    spawnSync('mkfifo', ['hosts/web_02/node.json']);
    fs.mkdirSync('hosts/logs');
    fs.writeFileSync('hosts/logs/web_01.log', 'x');
    fs.writeFileSync('hosts/cluster-secret', 'x');
    const userFiles = ['cluster-secret 1', 'logs/web_01.log 1', 'web_01/node.json 15'];
    const pipe = 'error: hosts/web_02/node.json: it is not a regular file';
    expect(await listEntries('hosts')).toEqual([...userFiles, pipe]);
    expect(await listEntries('hosts/web_01')).toEqual(['node.json 15']);
    // Once a real node directory exists here, the walk skips that directory and the cluster secret, but nothing else.
    createNodeDirectory('hosts/localhost_7400', IDENTITY);
    const formatSkipped = (name: string): string => `skipped: hosts/${name}: it belongs to a node's data directory`;
    expect(await listEntries('hosts')).toEqual([
      formatSkipped('cluster-secret'),
      formatSkipped('localhost_7400'),
      ...userFiles.slice(1),
      pipe,
    ]);
  });

  test('skips node data directories', async () => {
    createNodeDirectory('work/data/localhost_7400', IDENTITY);
    createNodeDirectory('work/data/localhost_7401', IDENTITY);
    fs.mkdirSync('work/data/logs');
    fs.writeFileSync('work/data/logs/localhost_7400.log', 'x');
    fs.writeFileSync('work/data/cluster-secret', 'x');
    fs.writeFileSync('work/notes', 'x');
    const reason = "it belongs to a node's data directory";
    expect(await listEntries('work')).toEqual([`skipped: work/data: ${reason}`, 'notes 1']);
    // If the user names the data directory explicitly, omitting it is an error.
    expect(await listEntries('work/data')).toEqual([`error: work/data: ${reason}`]);
    expect(await listEntries('work/data/localhost_7400')).toEqual([`error: work/data/localhost_7400: ${reason}`]);
    fs.writeFileSync('work/data/own', 'x');
    expect(await listEntries('work/data')).toEqual([
      ...['cluster-secret', 'localhost_7400', 'localhost_7401', 'logs'].map(
        (name) => `skipped: work/data/${name}: ${reason}`,
      ),
      'own 1',
    ]);
  });

  test('skips a node data directory that was moved aside, and its cluster secret', async () => {
    createNodeDirectory('moved/data/localhost_7400.old', IDENTITY);
    fs.writeFileSync('moved/data/cluster-secret', 'x');
    expect(await listEntries('moved')).toEqual(["skipped: moved/data: it belongs to a node's data directory"]);
  });

  test('skips the copy of the cluster secret that a crash has left in a data directory', async () => {
    createNodeDirectory('crashed/data/localhost_7400', IDENTITY);
    fs.writeFileSync('crashed/data/cluster-secret.123.part', 'x');
    expect(await listEntries('crashed')).toEqual(["skipped: crashed/data: it belongs to a node's data directory"]);
  });

  test('read enforces the size limit and rejects directories', async () => {
    fs.writeFileSync('f', '12345');
    expect((await files.read('f', 5)).toString()).toBe('12345');
    await expect(files.read('f', 4)).rejects.toThrow('f is larger than 4 bytes');
    await expect(files.read('.', 4)).rejects.toThrow('is a directory');
    await expect(files.read('/dev/zero', 4)).rejects.toThrow('/dev/zero is larger than 4 bytes');
  });

  test('reads a settings file that is a pipe to EOF and caches its content', async () => {
    expect(spawnSync('mkfifo', ['pipe']).status).toBe(0);
    const writer = fs.openSync('pipe', 'r+');
    fs.writeSync(writer, 'one');
    const settings = new SettingFiles(files, []);
    const pendingRead = settings.read('pipe', 9);
    setTimeout(() => {
      fs.writeSync(writer, 'two');
      fs.closeSync(writer);
    }, 50);
    expect((await pendingRead).toString()).toBe('onetwo');
    expect((await settings.read('pipe', 9)).toString()).toBe('onetwo');
  });

  test('a joining node waits for the secret that the bootstrap node generates', async () => {
    const deps = { files, generate: () => `${new NodeRandom().hex(32)}\n`, log: silentLog };
    const joiningNodeSecret = loadLocalSecret(deps, { dataDir: 'data', isJoining: true });
    await new Promise((resolve) => setTimeout(resolve, 50));
    const generatedSecret = await loadLocalSecret(deps, { dataDir: 'data', isJoining: false });
    expect(generatedSecret).toMatch(/^[0-9a-f]{64}\n$/);
    expect(await joiningNodeSecret).toBe(generatedSecret);
  });

  test.each([false, true])('removes the temporary secret of a killed process (linked: %s)', async (isLinked) => {
    fs.mkdirSync('data');
    for (const name of ['cluster-secret.1.part', 'cluster-secret.old', ...(isLinked ? ['cluster-secret'] : [])])
      fs.writeFileSync(`data/${name}`, 'secret');
    await loadLocalSecret(
      { files, generate: () => `${new NodeRandom().hex(32)}\n`, log: silentLog },
      { dataDir: 'data', isJoining: false },
    );
    expect(fs.readdirSync('data').sort()).toEqual(['cluster-secret', 'cluster-secret.old']);
  });

  test('createSecret sets mode 0600 and never overwrites', async () => {
    await files.createSecret('s', 'one');
    await files.createSecret('s', 'two');
    expect(fs.readFileSync('s', 'utf8')).toBe('one');
    expect(fs.statSync('s').mode & 0o777).toBe(0o600);
    expect(fs.readdirSync('.')).toEqual(['s']);
  });
});

describe('NodeHttpClient', () => {
  let server: http.Server;
  let url: string;
  let target: string | undefined;
  let respond: (res: http.ServerResponse, req: http.IncomingMessage) => void;

  beforeEach(async () => {
    server = http.createServer((req, res) => {
      target = req.url;
      respond(res, req);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    url = `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  });

  afterEach(() => {
    server.closeAllConnections();
    server.close();
  });

  const client = new NodeHttpClient({ bytesMax: 100 });
  const get = (to: string, idleTimeoutMs = 5000): Promise<unknown> =>
    client.send({ method: 'GET', url: to, headers: {}, body: null, idleTimeoutMs });

  test('sends the path verbatim, including dot segments', async () => {
    respond = (res) => res.setHeader('X-A', 'b').end('hello');
    const response = await client.send({
      method: 'GET',
      url: `${url}/a/../b%2F?c=%2e`,
      headers: {},
      body: null,
      idleTimeoutMs: 5000,
    });
    expect(target).toBe('/a/../b%2F?c=%2e');
    expect({ status: response.status, header: response.headers.get('x-a'), body: response.body.toString() }).toEqual({
      status: 200,
      header: 'b',
      body: 'hello',
    });
  });

  test('reuses its connection after a HEAD request', async () => {
    const sockets = new Set<net.Socket>();
    respond = (res, req) => {
      sockets.add(req.socket);
      res.writeHead(200, { 'content-length': '5' }).end();
    };
    for (let i = 0; i < 3; i++) {
      await client.send({ method: 'HEAD', url, headers: {}, body: null, idleTimeoutMs: 5000 });
      await new Promise(setImmediate);
    }
    expect(sockets.size).toBe(1);
  });

  test('fails on a truncated, oversized or missing response', async () => {
    respond = (res) => {
      res.writeHead(200, { 'content-length': '10' });
      res.write('half');
      setImmediate(() => res.destroy());
    };
    await expect(get(url)).rejects.toThrow('no response from http://127.0.0.1');
    respond = (res) => void res.end(Buffer.alloc(101));
    await expect(get(url)).rejects.toThrow('exceeds 100 bytes');
    respond = () => undefined;
    await expect(get(url, 20)).rejects.toThrow('Headers Timeout');
    await expect(get('ftp://x')).rejects.toThrow('invalid HTTP URL');
  });

  const upload = (bytes: number, source: BodySource['next']): Promise<HttpClientResponse> =>
    client.upload({ method: 'PUT', url, headers: {}, source: { next: source }, size: bytes, idleTimeoutMs: 5000 });
  const chunks =
    (count: number, bytes: number): BodySource['next'] =>
    () =>
      Promise.resolve(count-- > 0 ? Buffer.alloc(bytes, 1) : null);

  test.each([[500], [64 * 1024 * 50]])('streams %d bytes with a Content-Length', async (size) => {
    let received = 0;
    respond = (res, req) => {
      req.on('data', (bytes: Buffer) => (received += bytes.length));
      req.on('end', () => res.end(req.headers['content-length']));
    };
    expect((await upload(size, chunks(50, size / 50))).body.toString()).toBe(String(size));
    expect(received).toBe(size);
  });

  test('accepts an early response and stops sending the body', async () => {
    respond = (res) => void res.writeHead(413).end('too large');
    let readCount = 0;
    const endlessSource = (): Promise<Buffer> => {
      readCount += 1;
      return new Promise((resolve) => setImmediate(() => resolve(Buffer.alloc(1000))));
    };
    expect((await upload(10 ** 12, endlessSource)).status).toBe(413);
    const count = readCount;
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(readCount).toBeLessThanOrEqual(count + 1);
  });

  test('aborts the request if the source fails or has the wrong length', async () => {
    const results: string[] = [];
    respond = (_res, req) => {
      req.on('end', () => results.push('end'));
      req.on('error', () => results.push('broken'));
      req.resume();
    };
    await expect(upload(500, () => Promise.reject(new Error('EIO: read')))).rejects.toThrow('EIO');
    await expect(upload(500, chunks(1, 100))).rejects.toThrow('does not match Content-Length 500');
    await expect(upload(500, chunks(2, 400))).rejects.toThrow('does not match Content-Length 500');
    expect(results).not.toContain('end');
  });

  test('streams a response and reports truncation', async () => {
    const download = () => client.download({ method: 'GET', url, headers: {}, body: null, idleTimeoutMs: 5000 });
    respond = (res) => void res.end(Buffer.alloc(1_000_000));
    const { body } = await download();
    let bytes = 0;
    for (let chunk = await body.next(); chunk !== null; chunk = await body.next()) bytes += chunk.length;
    expect(bytes).toBe(1_000_000);
    respond = (res) => {
      res.writeHead(200, { 'content-length': '1000' });
      res.write('half');
      setTimeout(() => res.destroy(), 5);
    };
    const truncatedResponse = await download();
    expect((await truncatedResponse.body.next())?.toString()).toBe('half');
    await expect(truncatedResponse.body.next()).rejects.toThrow('no response from http://127.0.0.1');
    const canceled = await download();
    canceled.body.cancel();
  });

  test('uses chunked encoding for a body of unknown length', async () => {
    let received = 0;
    respond = (res, req) => {
      req.on('data', (bytes: Buffer) => (received += bytes.length));
      req.on('end', () =>
        res.end(`${String(req.headers['content-length'])} ${String(req.headers['transfer-encoding'])}`),
      );
    };
    const response = await client.upload({
      method: 'PUT',
      url,
      headers: {},
      source: { next: chunks(7, 1000) },
      size: null,
      idleTimeoutMs: 5000,
    });
    expect([response.body.toString(), received]).toEqual(['undefined chunked', 7000]);
  });

  test('reports ECONNREFUSED for a closed port', async () => {
    const port = (server.address() as net.AddressInfo).port;
    await new Promise((resolve) => server.close(resolve));
    await expect(get(`http://localhost:${port}/`)).rejects.toThrow('ECONNREFUSED');
  });

  describe('mayHaveArrived', () => {
    const remove = (to: string, headers: Record<string, string> = {}): Promise<unknown> =>
      client.send({ method: 'DELETE', url: to, headers, body: null, idleTimeoutMs: 300 });

    test('is true once a connection was established', async () => {
      respond = (res) => void res.destroy();
      await expect(remove(url)).rejects.toMatchObject({ mayHaveArrived: true });
      respond = () => undefined;
      await expect(remove(url)).rejects.toMatchObject({ mayHaveArrived: true });
    });

    test('is false for a closed port, an unknown host or an invalid request', async () => {
      const port = (server.address() as net.AddressInfo).port;
      for (const to of ['http://unknown.invalid', 'http://localhost:99999', url.replace('http', 'https')])
        await expect(remove(to)).rejects.toMatchObject({ mayHaveArrived: false });
      await expect(remove(url, { authorization: 'a\nb' })).rejects.toMatchObject({ mayHaveArrived: false });
      await new Promise((resolve) => server.close(resolve));
      await expect(remove(`http://127.0.0.1:${port}`)).rejects.toMatchObject({ mayHaveArrived: false });
    });

    test('is false if either side rejects the TLS handshake', async () => {
      const options = { cert: CERTIFICATE, key: CERTIFICATE_KEY };
      let requestCount = 0;
      for (const [requiresClientCert, isServerTrusted] of [
        [false, false],
        [true, true],
      ]) {
        const tlsServer = https.createServer(
          { ...options, requestCert: requiresClientCert, rejectUnauthorized: requiresClientCert },
          () => void requestCount++,
        );
        await new Promise<void>((resolve) => tlsServer.listen(0, '127.0.0.1', resolve));
        const tlsClient = new NodeHttpClient({ bytesMax: 100, connect: { rejectUnauthorized: !isServerTrusted } });
        const secureUrl = `https://127.0.0.1:${(tlsServer.address() as net.AddressInfo).port}`;
        await expect(
          tlsClient.send({ method: 'DELETE', url: secureUrl, headers: {}, body: null, idleTimeoutMs: 300 }),
        ).rejects.toMatchObject({
          mayHaveArrived: false,
        });
        tlsServer.close();
      }
      expect(requestCount).toBe(0);
    });
  });
});

describe('HttpServer', () => {
  test('close() completes in-flight requests and then closes each connection', async () => {
    const responses: HttpResponse[] = [];
    const server = await HttpServer.start((_req, res) => void responses.push(res), {
      ...HTTP_SERVER_OPTIONS,
      connectionsMax: 10,
      formatErrorResponse: () => Buffer.alloc(0),
    });
    const socket = net.connect(server.port, '127.0.0.1');
    let received = '';
    socket.on('data', (chunk: Buffer) => (received += chunk.toString()));
    const ended = new Promise((resolve) => socket.on('close', resolve));
    const waitUntil = async (condition: () => boolean): Promise<void> => {
      while (!condition()) await new Promise((resolve) => setImmediate(resolve));
    };
    const request = 'GET / HTTP/1.1\r\nHost: x\r\n\r\n';
    socket.write(request);
    await waitUntil(() => responses.length === 1);
    const closed = server.close(60_000);
    // Send the second request before the first response ends.
    socket.write(request);
    responses[0]?.end('first');
    await waitUntil(() => responses.length === 2);
    responses[1]?.end('second');
    await Promise.all([closed, ended]);
    expect(received).toMatch(/keep-alive[^]*first[^]*Connection: close[^]*second/);
  });
});

describe('NodeRandom', () => {
  test('is roughly uniform and within bounds', () => {
    const random = new NodeRandom();
    const counts = [0, 0, 0, 0];
    for (let i = 0; i < 8000; i++) counts[random.intBelow(4)]!++;
    for (const count of counts) expect(Math.abs(count - 2000)).toBeLessThan(300);
    for (let i = 0; i < 1000; i++) expect(random.float()).toBeLessThan(1);
    expect(new Set(Array.from({ length: 1000 }, () => random.hex(16))).size).toBe(1000);
    expect(random.hex(10_000)).toHaveLength(20_000);
  });
});
