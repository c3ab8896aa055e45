import { spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import * as http from 'node:http';
import * as https from 'node:https';
import * as net from 'node:net';
import * as os from 'node:os';
import * as path from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { BodySource } from '../../src/common/domain/object-operation.ts';
import type { NodeId } from '../../src/common/domain/ids.ts';
import { FileChanged, type FilePlace } from '../../src/common/ports/local-files.ts';
import type { HttpResponse } from '../../src/common/ports/http-client.ts';
import { HttpServer } from '../../src/platform/runtime/http-server.ts';
import { JsonLog } from '../../src/platform/runtime/json-log.ts';
import { NodeHttpClient } from '../../src/platform/runtime/node-http-client.ts';
import { NodeLocalFiles } from '../../src/platform/runtime/node-local-files.ts';
import { NodeRandom } from '../../src/platform/runtime/node-random.ts';
import { ownSecret } from '../../src/platform/runtime/own-secret.ts';
import { SettingFiles } from '../../src/platform/runtime/setting-files.ts';
import { identityText } from '../../src/storage/volume/identity-file.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../support/gateway-certificate.ts';
import { silentLog } from '../support/silent-log.ts';

describe('local files', () => {
  const before = process.cwd();
  let directory: string;
  let files: NodeLocalFiles;

  beforeEach(() => {
    files = new NodeLocalFiles();
    directory = fs.realpathSync(fs.mkdtempSync(path.join(os.tmpdir(), 'dht-')));
    fs.mkdirSync(path.join(directory, 'cwd'));
    process.chdir(path.join(directory, 'cwd'));
  });

  afterEach(() => {
    process.chdir(before);
    fs.rmSync(directory, { recursive: true });
  });

  /** Where -o leads. */
  async function at(file: string): Promise<FilePlace> {
    const destination = await files.destination(file);
    if (destination.kind !== 'file') throw new Error(`${file} is a ${destination.kind}`);
    return destination.place;
  }

  const save = (place: FilePlace, text: string): Promise<string> => saveAs(place, '1-a', text);

  async function saveAs(place: FilePlace, tag: string, text: string): Promise<string> {
    const part = await place.begin(tag);
    await part.append(Buffer.from(text));
    await part.finish();
    return place.path;
  }

  test('are saved below the current directory, with their sub-directories and no unfinished file left', async () => {
    expect(await save(await files.placeBelow(['a', 'b', 'c.txt']), 'x')).toBe('a/b/c.txt');
    files = new NodeLocalFiles();
    expect(await save(await files.placeBelow(['a', 'b', 'c.txt']), 'y')).toBe('a/b/c.txt');
    expect(fs.readFileSync('a/b/c.txt', 'utf8')).toBe('y');
    expect(fs.readdirSync('a/b')).toEqual(['c.txt']);
  });

  test('are looked for without making anything', async () => {
    expect(await (await files.placeBelow(['a', 'b', 'c.txt'])).unfinished()).toBeNull();
    expect(fs.readdirSync('.')).toEqual([]);
  });

  test.each([[['..', 'x']], [['.', 'x']], [['a/b']], [['..']], [['']]])(
    'by the segments %j are refused',
    async (segments) => {
      await expect(files.placeBelow(segments)).rejects.toThrow('use -o FILE');
      expect(fs.readdirSync(directory)).toEqual(['cwd']);
      expect(fs.readdirSync('.')).toEqual([]);
    },
  );

  test('never go through a link out of the current directory', async () => {
    fs.symlinkSync('..', 'up');
    for (const segments of [
      ['up', 'x'],
      ['up', 'new', 'x'],
    ]) {
      const place = await files.placeBelow(segments);
      await expect(place.unfinished()).rejects.toThrow('is a link out of');
      await expect(place.begin('1')).rejects.toThrow('is a link out of');
    }
    fs.writeFileSync('../outside', 'kept');
    fs.symlinkSync('../outside', 'link');
    await expect((await files.placeBelow(['link'])).begin('1')).rejects.toThrow(
      'link is a link out of the current directory; use -o FILE',
    );
    expect(fs.readlinkSync('link')).toBe('../outside');
    fs.symlinkSync('../../outside', '.deep.1-a.dht-part');
    await expect((await files.placeBelow(['deep'])).begin('1-a')).rejects.toThrow('is in the way');
    expect(fs.readFileSync('../outside', 'utf8')).toBe('kept');
    expect(fs.readdirSync('..').sort()).toEqual(['cwd', 'outside']);
  });

  test('never take the place of a directory or of what is no file', async () => {
    fs.mkdirSync('d');
    await expect((await files.placeBelow(['d'])).begin('1')).rejects.toThrow('d is a directory');
    for (const directory of ['d', './d/', 'none/'])
      await expect(files.destination(directory)).rejects.toThrow(`${directory} is a directory: name a file in it`);
    spawnSync('mkfifo', ['pipe']);
    await expect((await files.placeBelow(['pipe'])).begin('1')).rejects.toThrow('pipe is no regular file; use -o FILE');
    expect(fs.readdirSync('.')).toEqual(['d', 'pipe']);
  });

  test('are written through links, also to what is not there yet', async () => {
    fs.mkdirSync('d');
    fs.writeFileSync('d/real', 'old');
    fs.symlinkSync('d/real', 'current');
    fs.symlinkSync('current', 'link-to-link');
    fs.symlinkSync('d/new', 'dangling');
    expect(await save(await at('link-to-link'), 'by -o')).toBe('link-to-link');
    expect(fs.readFileSync('d/real', 'utf8')).toBe('by -o');
    await save(await files.placeBelow(['current']), 'by name');
    expect(fs.readFileSync('d/real', 'utf8')).toBe('by name');
    await save(await at('dangling'), 'new');
    expect(fs.readFileSync('d/new', 'utf8')).toBe('new');
    expect([fs.readlinkSync('current'), fs.readlinkSync('link-to-link'), fs.readlinkSync('dangling')]).toEqual([
      'd/real',
      'current',
      'd/new',
    ]);
    fs.symlinkSync('circle', 'circle');
    await expect(files.destination('circle')).rejects.toThrow('circle leads through too many links');
  });

  test('keep their permissions, owner and other names', async () => {
    fs.writeFileSync('private', 'old', { mode: 0o600 });
    fs.writeFileSync('script', 'longer before', { mode: 0o755 });
    fs.linkSync('script', 'other-name');
    const isRoot = process.getuid?.() === 0;
    if (isRoot) fs.chownSync('private', 1234, 5678);
    const { uid, gid } = fs.statSync('private');
    const part = await (await at('private')).begin('1-a');
    expect(fs.statSync('.private.1-a.dht-part').mode & 0o777).toBe(0o600);
    await part.append(Buffer.from('new'));
    await part.finish();
    expect(fs.statSync('private')).toMatchObject({ uid, gid, mode: 0o100600 });
    await save(await at('script'), 'new');
    expect([
      fs.readFileSync('other-name', 'utf8'),
      fs.statSync('script').mode & 0o777,
      fs.statSync('script').nlink,
    ]).toEqual(['new', 0o755, 2]);
    expect(fs.readdirSync('.')).toEqual(['other-name', 'private', 'script']);
  });

  test.each<readonly [string, string, string, () => void]>([
    ['a link to a file', 'v1', 'current', () => fs.symlinkSync('v1', 'current')],
    ['a link to a directory', 'one/f', 'two/f', () => fs.symlinkSync('one', 'two')],
    [
      // As where letter case and forms of Unicode don't count: nothing but the inode tells.
      'a second name of the file',
      'README',
      'readme',
      () => {
        fs.writeFileSync('README', 'old');
        fs.linkSync('README', 'readme');
      },
    ],
  ])('of two objects are never one through %s: the first stays', async (_what, first, second, prepare) => {
    fs.mkdirSync('one');
    prepare();
    const [one, two] = [await files.placeBelow(first.split('/')), await files.placeBelow(second.split('/'))];
    const message = `${second} would replace ${first}: both are one file here; use -o FILE`;
    await save(one, 'first');
    await expect(save(two, 'second')).rejects.toThrow(message);
    expect(fs.readFileSync(first, 'utf8')).toBe('first');
    // Side by side.
    files = new NodeLocalFiles();
    const places = [await files.placeBelow(first.split('/')), await files.placeBelow(second.split('/'))];
    const ends = await Promise.allSettled(places.map((place, i) => saveAs(place, `${i}-x`, `${i}`)));
    expect(ends.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    expect(fs.readFileSync(first, 'utf8')).toBe(ends[0]?.status === 'fulfilled' ? '0' : '1');
    expect(fs.readdirSync('.', { recursive: true }).filter((name) => String(name).endsWith('part'))).toEqual([]);
  });

  test('that are written side by side never share a part', async () => {
    fs.mkdirSync('d');
    fs.symlinkSync('d/y', 'x');
    for (const tags of [
      ['1-a', '2-b'],
      ['1-a', '1-a'],
    ] as const) {
      files = new NodeLocalFiles();
      const one = await (await files.placeBelow(['x'])).begin(tags[0]);
      await one.append(Buffer.from('one'));
      const place = await files.placeBelow(['d', 'x']);
      expect(await place.unfinished()).toBeNull();
      const two = await place.begin(tags[1]);
      await two.append(Buffer.from('2'));
      await one.finish();
      await two.finish();
      expect([fs.readFileSync('d/y', 'utf8'), fs.readFileSync('d/x', 'utf8')]).toEqual(['one', '2']);
    }
    expect(fs.readdirSync('d')).toEqual(['x', 'y']);
  });

  test('can be pipes and devices, which take the bytes as they come', async () => {
    spawnSync('mkfifo', ['pipe']);
    const reader = spawn('cat', ['pipe']);
    const read = new Promise<string>((resolve) => {
      let text = '';
      reader.stdout.on('data', (bytes: Buffer) => (text += bytes.toString())).on('end', () => resolve(text));
    });
    for (const file of ['pipe', '/dev/null']) {
      const destination = await files.destination(file);
      if (destination.kind !== 'stream') throw new Error(`${file} is a ${destination.kind}`);
      const stream = await destination.open();
      for (const piece of ['one ', 'two']) await stream.append(Buffer.from(piece));
      await stream.close();
    }
    expect(await read).toBe('one two');
    expect(fs.statSync('pipe').isFIFO()).toBe(true);
  });

  test('are the standard output by any of its names, wherever that leads', async () => {
    fs.symlinkSync('/dev/stdout', 'log');
    for (const name of ['/dev/stdout', '/dev/fd/1', 'log'])
      expect((await files.destination(name)).kind).toBe('standard-output');
    const open = fs.openSync('given', 'w');
    fs.writeSync(open, 'before ');
    const destination = await files.destination(`/dev/fd/${open}`);
    if (destination.kind !== 'stream') throw new Error(destination.kind);
    await (await destination.open()).append(Buffer.from('after'));
    fs.closeSync(open);
    expect(fs.readFileSync('given', 'utf8')).toBe('before after');
  });

  test('that were not finished are found by the tag of their version, and go on with no other', async () => {
    const place = await at('f');
    const part = await place.begin('1-a');
    await part.append(Buffer.from('half'));
    await part.abandon('keep');
    expect(await place.unfinished()).toBe('1-a');
    expect(await (await at('f.b')).unfinished()).toBeNull();
    const again = await place.begin('1-a');
    const kept = await again.kept();
    expect([again.size, (await kept.next())?.toString(), await kept.next()]).toEqual([4, 'half', null]);
    await kept.close();
    await again.append(Buffer.from('+rest'));
    await again.finish();
    expect(fs.readFileSync('f', 'utf8')).toBe('half+rest');
    await (await place.begin('1-a')).abandon('keep');
    await (await place.begin('2-b')).abandon('keep');
    expect(fs.readdirSync('.')).toEqual(['.f.2-b.dht-part', 'f']);
    await (await place.begin('2-b')).abandon('drop');
    expect(fs.readdirSync('.')).toEqual(['f']);
  });

  test('that only look unfinished are left alone, and none gets a name that unfinished ones have', async () => {
    const others = ['.f.0123abc.part', '.f.1-a.part', '.f.part'];
    for (const name of others) fs.writeFileSync(name, 'precious');
    expect(await (await at('f')).unfinished()).toBeNull();
    await save(await at('f'), 'x');
    expect(fs.readdirSync('.')).toEqual([...others, 'f']);
    const message = '.f.1-a.dht-part is a name of unfinished files; use -o with another one';
    fs.symlinkSync('.f.1-a.dht-part', 'link');
    for (const place of [await files.placeBelow(['.f.1-a.dht-part']), await at('.f.1-a.dht-part'), await at('link')]) {
      await expect(place.unfinished()).rejects.toThrow(message);
      await expect(place.begin('2-b')).rejects.toThrow(message);
    }
    fs.rmSync('link');
    await (await (await at('f')).begin('1-a')).abandon('keep');
    expect(await found('.')).toEqual([
      '.f.0123abc.part 8',
      'left out: .f.1-a.dht-part: it is an unfinished file of dht get',
      '.f.1-a.part 8',
      '.f.part 8',
      'f 1',
    ]);
  });

  test('of long names, or of versions without a tag, have parts of their own', async () => {
    const long = (end: string): string => `${'ä'.repeat(60)}${end}`;
    const one = await (await files.placeBelow([long('1')])).begin('1-a');
    const two = await (await files.placeBelow([long('2')])).begin('2-b');
    const [free, other] = [
      await (await files.placeBelow(['x'])).begin('W/"weak"'),
      await (await files.placeBelow(['x'])).begin(''),
    ];
    expect(fs.readdirSync('.')).toHaveLength(4);
    for (const part of [one, two, free, other]) await part.abandon('drop');
    expect(fs.readdirSync('.')).toEqual([]);
  });

  const MIB = 1024 * 1024;
  /** Above what is always read twice. */
  const LARGE = 65 * MIB;

  /** All bytes of a file, of which `change` gets hold after the first piece. */
  async function read(
    file: string,
    change: () => void = () => undefined,
  ): Promise<{ readonly size: number | null; readonly bytes: Buffer }> {
    const open = await files.open(file);
    const pieces: Buffer[] = [];
    try {
      for (let piece = await open.next(); piece !== null; piece = await open.next()) {
        if (pieces.push(piece) === 1) change();
      }
    } finally {
      await open.close();
    }
    return { size: open.size, bytes: Buffer.concat(pieces) };
  }

  test.each([0, 1, 262_143, 262_144, 262_145, 524_288, 700_000])(
    'of %d bytes are read whole, in large pieces',
    async (size) => {
      const bytes = randomBytes(size);
      fs.writeFileSync('f', bytes);
      const found = await read('f');
      expect([found.size, found.bytes.equals(bytes)]).toEqual([size, true]);
    },
  );

  test('that can not be read are told', async () => {
    await expect(files.open('.')).rejects.toThrow('with -r all files below it are meant');
    await expect(files.open('/dev/null')).rejects.toThrow('is no regular file');
    await expect(files.open('none')).rejects.toThrow('ENOENT');
  });

  test.each<readonly [string, () => void]>([
    ['are written over', () => fs.writeFileSync('f', Buffer.alloc(LARGE, 'b'), { flag: 'r+' })],
    ['change in one byte at their start', () => fs.writeFileSync('f', 'b', { flag: 'r+' })],
    ['shrink', () => fs.truncateSync('f', 300_000)],
    ['are emptied and filled again', () => fs.writeFileSync('f', Buffer.alloc(2 * LARGE, 'c'))],
  ])('that %s while they are read never give their last piece', async (_what, change) => {
    for (const [size, ageMs] of [
      [MIB, 0],
      [LARGE, 0],
      [LARGE, 3_600_000],
    ] as const) {
      fs.writeFileSync('f', Buffer.alloc(size, 'a'));
      fs.utimesSync('f', (Date.now() - ageMs) / 1000, (Date.now() - ageMs) / 1000);
      let given = 0;
      const open = await files.open('f');
      const all = async (): Promise<void> => {
        for (let piece = await open.next(); piece !== null; piece = await open.next()) {
          if (given === 0) change();
          given += piece.length;
        }
      };
      await expect(all()).rejects.toThrow(FileChanged);
      expect(given).toBeLessThan(size);
      await open.close();
    }
  });

  const PYTHON = spawnSync('python3', ['--version']).status === 0;
  const TMPFS = 0x01021994;
  (PYTHON ? test : test.skip)(
    'that change through memory, with no new times, never give their last piece',
    async () => {
      const program = [
        'import mmap, sys',
        "file = open('f', 'r+b')",
        'm = mmap.mmap(file.fileno(), 0)',
        "for text in b'a', b'b':",
        '  m[0:1] = m[-1:] = text',
        "  print('written', flush=True)",
        '  sys.stdin.readline()',
      ].join('\n');
      // What is in memory only never gets new times.
      for (const size of fs.statfsSync('.').type === TMPFS ? [MIB] : [MIB, LARGE]) {
        fs.writeFileSync('f', Buffer.alloc(size));
        const writer = spawn('python3', ['-c', program]);
        const written = () => new Promise((resolve) => writer.stdout.once('data', resolve));
        const ended = new Promise((resolve) => writer.on('close', resolve));
        await written();
        await new Promise((resolve) => setTimeout(resolve, 100));
        const open = await files.open('f');
        await open.next();
        const again = written();
        writer.stdin.write('\n');
        await again;
        const rest = async (): Promise<void> => {
          while ((await open.next()) !== null);
        };
        await expect(rest().finally(() => open.close())).rejects.toThrow(FileChanged);
        writer.stdin.end('\n');
        await ended;
      }
    },
  );

  test('that only grow, are touched, or are replaced while they are read give the state they had', async () => {
    const before = randomBytes(MIB);
    for (const change of [
      () => fs.appendFileSync('f', 'more'),
      () => fs.chmodSync('f', 0o600),
      () => fs.rmSync('f'),
      () => {
        fs.writeFileSync('new', 'new');
        fs.renameSync('new', 'f');
      },
    ]) {
      fs.writeFileSync('f', before);
      const found = await read('f', change);
      expect([found.size, found.bytes.equals(before)]).toEqual([MIB, true]);
    }
  });

  const isThere = fs.existsSync('/proc/version') && fs.existsSync('/proc/kallsyms');
  (isThere ? test : test.skip)('whose size says nothing are read to their end', async () => {
    const version = fs.readFileSync('/proc/version');
    expect(await read('/proc/version')).toEqual({ size: version.length, bytes: version });
    const symbols = fs.readFileSync('/proc/kallsyms');
    const found = await read('/proc/kallsyms');
    expect(found.bytes.equals(symbols)).toBe(true);
    expect(found.size).toBe(symbols.length < 262_144 ? symbols.length : null);
  });

  /** Of a walk: names with sizes, and what is left out. */
  async function found(directory: string): Promise<readonly string[]> {
    const lines = [];
    for await (const file of files.walk(directory))
      lines.push(
        'size' in file
          ? `${file.segments.join('/')} ${file.size}`
          : `${file.isMissing ? 'missing' : 'left out'}: ${file.path}: ${file.skipped}`,
      );
    return lines;
  }

  test('below a directory are found in order, and what is none is told', async () => {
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
    expect(await found('d')).toEqual([
      'b 2',
      'missing: d/caf\ufffd: its name is not UTF-8; rename it',
      'link 2',
      'missing: d/pipe: it is no regular file',
      'sub/a 1',
      expect.stringMatching(/^missing: d\/void: ENOENT/),
      'left out: d/within: it is a link to a directory',
      'missing: d/without: it is a link to a directory',
    ]);
    expect([await files.isDirectory('d'), await files.isDirectory('d/b')]).toEqual([true, false]);
    expect(await found('none')).toEqual([expect.stringMatching(/^missing: none: ENOENT/)]);
  });

  /** A directory of the form that a node's has. */
  function nodeDirectory(directory: string, identity: string): void {
    fs.mkdirSync(`${directory}/log`, { recursive: true });
    fs.writeFileSync(`${directory}/node.json`, identity);
  }

  const IDENTITY = identityText({
    name: 'localhost:7400',
    keyBits: 48,
    nodeId: '8df5bc053bd7b5ad67cd75c40acd8e1f' as NodeId,
    boot: 1,
    logSalt: '9545119cf6ede394',
    logName: 'log',
    hasLog: true,
    rejoin: [],
  });

  test('that only look like those of a node are handed out', async () => {
    nodeDirectory('hosts/web_01', '{"run_list":[]}');
    fs.mkdirSync('hosts/web_02/log', { recursive: true });
    spawnSync('mkfifo', ['hosts/web_02/node.json']);
    fs.mkdirSync('hosts/logs');
    fs.writeFileSync('hosts/logs/web_01.log', 'x');
    fs.writeFileSync('hosts/cluster-secret', 'x');
    const own = ['cluster-secret 1', 'logs/web_01.log 1', 'web_01/node.json 15'];
    const pipe = 'missing: hosts/web_02/node.json: it is no regular file';
    expect(await found('hosts')).toEqual([...own, pipe]);
    expect(await found('hosts/web_01')).toEqual(['node.json 15']);
    // Beside a real one too, but for the secret.
    nodeDirectory('hosts/localhost_7400', IDENTITY);
    const left = (name: string): string => `left out: hosts/${name}: it belongs to a node of a ring`;
    expect(await found('hosts')).toEqual([left('cluster-secret'), left('localhost_7400'), ...own.slice(1), pipe]);
  });

  test('of nodes are never handed out', async () => {
    nodeDirectory('work/data/localhost_7400', IDENTITY);
    nodeDirectory('work/data/localhost_7401', IDENTITY);
    fs.mkdirSync('work/data/logs');
    fs.writeFileSync('work/data/logs/localhost_7400.log', 'x');
    fs.writeFileSync('work/data/cluster-secret', 'x');
    fs.writeFileSync('work/notes', 'x');
    const why = 'it belongs to a node of a ring';
    expect(await found('work')).toEqual([`left out: work/data: ${why}`, 'notes 1']);
    // Who names them wants them stored.
    expect(await found('work/data')).toEqual([`missing: work/data: ${why}`]);
    expect(await found('work/data/localhost_7400')).toEqual([`missing: work/data/localhost_7400: ${why}`]);
    fs.writeFileSync('work/data/own', 'x');
    expect(await found('work/data')).toEqual([
      ...['cluster-secret', 'localhost_7400', 'localhost_7401', 'logs'].map(
        (name) => `left out: work/data/${name}: ${why}`,
      ),
      'own 1',
    ]);
  });

  test('are read up to a bound, and directories not at all', async () => {
    fs.writeFileSync('f', '12345');
    expect((await files.read('f', 5)).toString()).toBe('12345');
    await expect(files.read('f', 4)).rejects.toThrow('f is longer than 4 bytes');
    await expect(files.read('.', 4)).rejects.toThrow('is a directory');
    await expect(files.read('/dev/zero', 4)).rejects.toThrow('/dev/zero is longer than 4 bytes');
  });

  test('are read from pipes too, until their writers close them, and as settings only once', async () => {
    expect(spawnSync('mkfifo', ['pipe']).status).toBe(0);
    const writer = fs.openSync('pipe', 'r+');
    fs.writeSync(writer, 'one');
    const settings = new SettingFiles(files, []);
    const reading = settings.read('pipe', 9);
    setTimeout(() => {
      fs.writeSync(writer, 'two');
      fs.closeSync(writer);
    }, 50);
    expect((await reading).toString()).toBe('onetwo');
    expect((await settings.read('pipe', 9)).toString()).toBe('onetwo');
  });

  test('have the secret of a ring, also for a node that is started together with the first one', async () => {
    const deps = { files, random: new NodeRandom(), log: silentLog };
    const joining = ownSecret(deps, { dataDir: 'data', isJoining: true });
    await new Promise((resolve) => setTimeout(resolve, 50));
    const made = await ownSecret(deps, { dataDir: 'data', isJoining: false });
    expect(made).toMatch(/^[0-9a-f]{64}\n$/);
    expect(await joining).toBe(made);
  });

  test('that are secrets are readable by their owner alone, and kept', async () => {
    await files.createSecret('s', 'one');
    await files.createSecret('s', 'two');
    expect(fs.readFileSync('s', 'utf8')).toBe('one');
    expect(fs.statSync('s').mode & 0o777).toBe(0o600);
    expect(fs.readdirSync('.')).toEqual(['s']);
  });
});

describe('the HTTP client', () => {
  let server: http.Server;
  let url: string;
  let target: string | undefined;
  let answer: (res: http.ServerResponse, req: http.IncomingMessage) => void;

  beforeEach(async () => {
    server = http.createServer((req, res) => {
      target = req.url;
      answer(res, req);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    url = `http://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  });

  afterEach(() => {
    server.closeAllConnections();
    server.close();
  });

  const client = new NodeHttpClient({ bytesMax: 100, expectBytesMin: 1000, expectTimeoutMs: 50 });
  const get = (to: string, idleTimeoutMs = 5000): Promise<unknown> =>
    client.send({ method: 'GET', url: to, headers: {}, body: null, idleTimeoutMs });

  test('sends the path as it is, dot segments and all', async () => {
    answer = (res) => res.setHeader('X-A', 'b').end('hello');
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

  test('fails on an answer that breaks off, is too long, or does not come', async () => {
    answer = (res) => {
      res.writeHead(200, { 'content-length': '10' });
      res.write('half');
      setImmediate(() => res.destroy());
    };
    await expect(get(url)).rejects.toThrow('no answer from http://127.0.0.1');
    answer = (res) => void res.end(Buffer.alloc(101));
    await expect(get(url)).rejects.toThrow('longer than 100 bytes');
    answer = () => undefined;
    await expect(get(url, 20)).rejects.toThrow('nothing came');
    await expect(get('ftp://x')).rejects.toThrow('no http URL');
  });

  const upload = (bytes: number, source: BodySource['next']): Promise<HttpResponse> =>
    client.upload({ method: 'PUT', url, headers: {}, source: { next: source }, size: bytes, idleTimeoutMs: 5000 });
  const pieces =
    (count: number, bytes: number): BodySource['next'] =>
    () =>
      Promise.resolve(count-- > 0 ? Buffer.alloc(bytes, 1) : null);

  test.each([[500], [64 * 1024 * 50]])('sends %d bytes as they are read, with their length', async (size) => {
    let received = 0;
    answer = (res, req) => {
      req.on('data', (bytes: Buffer) => (received += bytes.length));
      req.on('end', () => res.end(req.headers['content-length']));
    };
    expect((await upload(size, pieces(50, size / 50))).body.toString()).toBe(String(size));
    expect(received).toBe(size);
  });

  test('asks first whether a large body is taken, and sends none of it when it is not', async () => {
    server.on('checkContinue', (_req, res: http.ServerResponse) => void res.writeHead(503).end('full'));
    let readCount = 0;
    const response = await upload(5000, () => Promise.resolve(readCount++ < 5 ? Buffer.alloc(1000) : null));
    expect([response.status, response.body.toString(), readCount]).toEqual([503, 'full', 0]);
  });

  test('sends a large body to a server that does not know the question', async () => {
    const plain = net.createServer((socket) => {
      let received = '';
      socket.on('data', (bytes) => {
        received += bytes.toString('latin1');
        if (received.endsWith('\x01'.repeat(2000))) socket.end('HTTP/1.1 201 Created\r\nContent-Length: 2\r\n\r\nok');
      });
    });
    await new Promise<void>((resolve) => plain.listen(0, '127.0.0.1', resolve));
    url = `http://127.0.0.1:${(plain.address() as net.AddressInfo).port}`;
    expect((await upload(2000, pieces(2, 1000))).body.toString()).toBe('ok');
    plain.close();
  });

  test('sends a body once, in order, when the server asks for it only after a while', async () => {
    const received: number[] = [];
    server.on('checkContinue', (req: http.IncomingMessage, res: http.ServerResponse) => {
      setTimeout(() => {
        res.writeContinue();
      }, 150);
      req.on('data', (bytes: Buffer) => received.push(...bytes));
      req.on('end', () => res.end('ok'));
    });
    let next = 0;
    // Still being read when the server asks.
    const slow = async (): Promise<Buffer | null> => {
      const at = next;
      await new Promise((resolve) => {
        setTimeout(resolve, 10);
      });
      next = at + 1;
      return at < 40 ? Buffer.alloc(100, at) : null;
    };
    expect((await upload(4000, slow)).body.toString()).toBe('ok');
    expect(received).toEqual(Array.from({ length: 4000 }, (_, i) => Math.floor(i / 100)));
  });

  test('takes an answer that comes before the end of the body, and stops sending', async () => {
    answer = (res) => void res.writeHead(413).end('too large');
    let readCount = 0;
    const endless = (): Promise<Buffer> => {
      readCount += 1;
      return new Promise((resolve) => setImmediate(() => resolve(Buffer.alloc(1000))));
    };
    expect((await upload(10 ** 12, endless)).status).toBe(413);
    const count = readCount;
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(readCount).toBeLessThanOrEqual(count + 1);
  });

  test('fails when the source does, or has another length, and the server sees no whole body', async () => {
    const ends: string[] = [];
    answer = (_res, req) => {
      req.on('end', () => ends.push('end'));
      req.on('error', () => ends.push('broken'));
      req.resume();
    };
    await expect(upload(500, () => Promise.reject(new Error('EIO: read')))).rejects.toThrow('EIO');
    await expect(upload(500, pieces(1, 100))).rejects.toThrow('another length than the 500 bytes announced');
    await expect(upload(500, pieces(2, 400))).rejects.toThrow('another length than the 500 bytes announced');
    expect(ends).not.toContain('end');
  });

  test('hands out an answer piece by piece, and tells when it breaks off', async () => {
    const download = () => client.download({ method: 'GET', url, headers: {}, body: null, idleTimeoutMs: 5000 });
    answer = (res) => void res.end(Buffer.alloc(1_000_000));
    const { body } = await download();
    let bytes = 0;
    for (let piece = await body.next(); piece !== null; piece = await body.next()) bytes += piece.length;
    expect(bytes).toBe(1_000_000);
    answer = (res) => {
      res.writeHead(200, { 'content-length': '1000' });
      res.write('half');
      setTimeout(() => res.destroy(), 5);
    };
    const broken = await download();
    expect((await broken.body.next())?.toString()).toBe('half');
    await expect(broken.body.next()).rejects.toThrow('no answer from http://127.0.0.1');
    const cancelled = await download();
    cancelled.body.cancel();
  });

  test('sends a body of unknown length to its end', async () => {
    let received = 0;
    answer = (res, req) => {
      req.on('data', (bytes: Buffer) => (received += bytes.length));
      req.on('end', () =>
        res.end(`${String(req.headers['content-length'])} ${String(req.headers['transfer-encoding'])}`),
      );
    };
    const response = await client.upload({
      method: 'PUT',
      url,
      headers: {},
      source: { next: pieces(7, 1000) },
      size: null,
      idleTimeoutMs: 5000,
    });
    expect([response.body.toString(), received]).toEqual(['undefined chunked', 7000]);
  });

  test('names the reason when nobody listens', async () => {
    const port = (server.address() as net.AddressInfo).port;
    await new Promise((resolve) => server.close(resolve));
    await expect(get(`http://localhost:${port}/`)).rejects.toThrow('ECONNREFUSED');
  });

  describe('says whether a request without an answer may have arrived:', () => {
    const remove = (to: string, headers: Record<string, string> = {}): Promise<unknown> =>
      client.send({ method: 'DELETE', url: to, headers, body: null, idleTimeoutMs: 300 });

    test('yes, once there was a connection', async () => {
      answer = (res) => void res.destroy();
      await expect(remove(url)).rejects.toMatchObject({ mayHaveArrived: true });
      answer = () => undefined;
      await expect(remove(url)).rejects.toMatchObject({ mayHaveArrived: true });
    });

    test('no, when nobody listens, no such host is known, or the request can not be sent at all', async () => {
      const port = (server.address() as net.AddressInfo).port;
      for (const to of ['http://nobody.invalid', 'http://localhost:99999', url.replace('http', 'https')])
        await expect(remove(to)).rejects.toMatchObject({ mayHaveArrived: false });
      await expect(remove(url, { authorization: 'a\nb' })).rejects.toMatchObject({ mayHaveArrived: false });
      await new Promise((resolve) => server.close(resolve));
      await expect(remove(`http://127.0.0.1:${port}`)).rejects.toMatchObject({ mayHaveArrived: false });
    });

    test('no, when one side does not trust the certificate of the other', async () => {
      const options = { cert: CERTIFICATE, key: CERTIFICATE_KEY };
      let requestCount = 0;
      for (const [isClientAsked, isServerTrusted] of [
        [false, false],
        [true, true],
      ]) {
        const secure = https.createServer(
          { ...options, requestCert: isClientAsked, rejectUnauthorized: isClientAsked },
          () => void requestCount++,
        );
        await new Promise<void>((resolve) => secure.listen(0, '127.0.0.1', resolve));
        const { rejectUnauthorized } = https.globalAgent.options;
        https.globalAgent.options.rejectUnauthorized = !isServerTrusted;
        await expect(remove(`https://127.0.0.1:${(secure.address() as net.AddressInfo).port}`)).rejects.toMatchObject({
          mayHaveArrived: false,
        });
        https.globalAgent.options.rejectUnauthorized = rejectUnauthorized;
        secure.close();
      }
      expect(requestCount).toBe(0);
    });
  });
});

describe('the HTTP server', () => {
  test('that closes answers what is under way, then ends each connection', async () => {
    const asked: http.ServerResponse[] = [];
    const server = await HttpServer.start((_req, res) => void asked.push(res), {
      host: '127.0.0.1',
      port: 0,
      connectionsMax: 10,
      progress: { intervalMs: 60_000, sentBytesMin: 1, takingLooksMax: 10 },
      tls: null,
      errorAnswer: () => Buffer.alloc(0),
    });
    const socket = net.connect(server.port, '127.0.0.1');
    let received = '';
    socket.on('data', (chunk: Buffer) => (received += chunk.toString()));
    const ended = new Promise((resolve) => socket.on('close', resolve));
    const until = async (condition: () => boolean): Promise<void> => {
      while (!condition()) await new Promise((resolve) => setImmediate(resolve));
    };
    const request = 'GET / HTTP/1.1\r\nHost: x\r\n\r\n';
    socket.write(request);
    await until(() => asked.length === 1);
    const closed = server.close(60_000);
    // The second request is on its way before the first one's answer ends.
    socket.write(request);
    asked[0]?.end('first');
    await until(() => asked.length === 2);
    asked[1]?.end('second');
    await Promise.all([closed, ended]);
    expect(received).toMatch(/keep-alive[^]*first[^]*Connection: close[^]*second/);
  });
});

describe('the log', () => {
  test('is one JSON object a line, or text, without control characters in either', () => {
    const lines: string[] = [];
    const options = { level: 'info', fields: { node: 'a:1' } } as const;
    new JsonLog({ write: (line) => lines.push(line) }, { ...options, format: 'json' })
      .child({ peer: 'b' })
      .info('Said', { name: 'x\ny' });
    new JsonLog({ write: (line) => lines.push(line) }, { ...options, format: 'text' }).error('Said', {
      name: 'x\ny\x1b',
      count: 2,
    });
    new JsonLog({ write: (line) => lines.push(line) }, { ...options, format: 'json' }).debug('Not said');
    expect(JSON.parse(lines[0] ?? '')).toMatchObject({
      level: 'info',
      message: 'Said',
      node: 'a:1',
      peer: 'b',
      name: 'x\ny',
    });
    expect(lines[1]).toMatch(/^\S+ ERROR Said node=a:1 name="x\\ny\\u001b" count=2\n$/);
    expect(lines).toHaveLength(2);
  });
});

describe('random', () => {
  test('is uniform enough and within its bounds', () => {
    const random = new NodeRandom();
    const counts = [0, 0, 0, 0];
    for (let i = 0; i < 8000; i++) counts[random.below(4)]!++;
    for (const count of counts) expect(Math.abs(count - 2000)).toBeLessThan(300);
    for (let i = 0; i < 1000; i++) expect(random.float()).toBeLessThan(1);
    expect(new Set(Array.from({ length: 1000 }, () => random.hex(16))).size).toBe(1000);
    expect(random.hex(10_000)).toHaveLength(20_000);
  });
});
