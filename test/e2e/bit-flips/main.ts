/** `npm run test:release -- bit-flips`: flips one bit at a time in the data directory of a stopped single node. */
import assert from 'node:assert/strict';
import { statSync } from 'node:fs';
import * as fs from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { NodeRandom } from '../../../src/platform/runtime/secrets/node-random.ts';
import { LocalStore } from '../../../src/storage/local-store.ts';
import { readIdentity, writeIdentity } from '../../../src/storage/directory/identity-file.ts';
import { silentLog } from '../../support/silent-log.ts';
import { parseToolArguments } from '../../support/tool-arguments.ts';
import { createTestRandom } from '../../unit/storage/test-disk.ts';
import { checkExport, checkServed, writeDataset, type Expectation } from './dataset.ts';
import { SingleNode } from './single-node.ts';

const USAGE = `Usage: node test/e2e/bit-flips/main.ts [--rounds N] [--first N]

Each round copies a data directory, flips one bit in a random file, and starts the node, after "dht salvage" if it asks
for that. Every object must be served, exported intact or named as damaged, and wrong bytes must never be returned.
The round number seeds the choice of the file and the bit. Run "npm run build" first.`;

const TAIL_BYTES = 600;

const { values } = parseToolArguments(USAGE, {
  options: { rounds: { type: 'string', default: '300' }, first: { type: 'string', default: '0' } },
});
const root = await fs.mkdtemp(path.join(os.tmpdir(), 'dht-bit-flips-'));
const node = await SingleNode.create(path.join(root, 'data'));
console.log(`working in ${root}, which is kept if a round fails`);

function copyDirectory(from: string, to: string): Promise<void> {
  return fs.cp(from, to, { recursive: true, filter: (source) => path.basename(source) !== 'lock' });
}

async function findNode() {
  const [name = ''] = (await fs.readdir(node.dataDirectory)).filter((entry) => /_\d+$/.test(entry));
  const [disk, directory] = [new NodeDisk(), path.join(node.dataDirectory, name)];
  const found = await readIdentity(disk, directory);
  assert(found.kind === 'identity');
  return { disk, directory, identity: found.identity };
}

/** A node writes its first checkpoint only after 16 MiB of log, in which most flips would hit nothing of interest. */
async function writeCheckpoint(): Promise<void> {
  const { disk, directory, identity } = await findNode();
  const ignore = (): void => undefined;
  const flags = { resolveBeforeSync: false, unlinkBeforeSync: false, reuseIdAfterWipe: false };
  const outcome = await LocalStore.open(
    { disk, clock: new NodeClock(), random: new NodeRandom(), log: silentLog, onFailure: ignore, onCorruption: ignore },
    { ...NODE_TUNING.store, ...identity, ...flags, bodies: NODE_TUNING.bodies, directory },
  );
  assert(outcome.kind === 'opened');
  outcome.store.maintenance.requestCheckpoint();
  while (outcome.store.maintenance.report().checkpoints === 0) await fs.readdir(directory);
  await outcome.store.close();
}

async function saveTemplate(name: string, objects: readonly Expectation[]) {
  const directory = path.join(root, name);
  for (const file of await fs.readdir(node.dataDirectory, { recursive: true }))
    if (path.basename(file) === 'ballast') await fs.rm(path.join(node.dataDirectory, file));
  // A round stands for damage in the original, so its directory must not be recognized as a plain copy.
  const original = await findNode();
  await writeIdentity(original.disk, original.directory, { ...original.identity, originId: undefined });
  await copyDirectory(node.dataDirectory, directory);
  const entries = await fs.readdir(directory, { recursive: true, withFileTypes: true });
  const files = entries
    .filter((entry) => entry.isFile())
    .map((entry) => path.join(entry.parentPath, entry.name))
    .filter((file) => statSync(file).size > 0);
  return { name, directory, objects, files: files.map((file) => path.relative(directory, file)).sort() };
}

async function runRound(round: number, template: Awaited<ReturnType<typeof saveTemplate>>): Promise<string> {
  const random = createTestRandom(`bit flip ${round}`);
  const pick = (items: readonly string[]): string => items[random.intBelow(items.length)] ?? '';
  // A third of the rounds go to the log, and the many body files count as one.
  const getKind = (file: string): string => (file.includes('/bodies/') ? 'body' : file);
  const kind = pick([...new Set(template.files.map(getKind))]);
  const isLogRound = random.intBelow(3) === 0;
  const file = pick(template.files.filter((name) => (isLogRound ? name.endsWith('.seg') : getKind(name) === kind)));
  await fs.rm(node.dataDirectory, { recursive: true });
  await copyDirectory(template.directory, node.dataDirectory);
  const bytes = await fs.readFile(path.join(node.dataDirectory, file));
  // Skip preallocated space.
  const end = Math.min(bytes.length, bytes.findLastIndex((byte) => byte !== 0 && byte !== 0x20) + 2);
  // The last records of a log and the trailers of other files are special cases.
  const offset = end - 1 - random.intBelow(random.intBelow(3) === 0 ? Math.min(end, TAIL_BYTES) : end);
  bytes.writeUInt8(bytes.readUInt8(offset) ^ (1 << random.intBelow(8)), offset);
  await fs.writeFile(path.join(node.dataDirectory, file), bytes);
  process.stdout.write(`round ${round}: ${template.name}, ${file} at ${offset}: `);
  const output = path.join(root, 'export');
  const isStarted = await node.start();
  // With a wrong secret, the node starts but cannot decrypt.
  const isSalvaged = !isStarted || (file === 'cluster-secret' && (await checkServed(node, template.objects)) > 0);
  if (isSalvaged) {
    await node.waitForLog('dht salvage');
    await node.stop('SIGKILL');
    assert.equal(await checkExport(node, output, template.objects), 0, 'an export must correct one flipped bit');
    assert.equal((await node.run('salvage', '--data-dir', node.dataDirectory)).code, 0);
    assert(await node.start(), node.log);
  }
  const unserved = await checkServed(node, template.objects);
  await node.stop('SIGKILL');
  const failed = unserved === 0 ? 0 : await checkExport(node, output, template.objects);
  assert(!file.includes('/index') || (!isSalvaged && unserved === 0), 'a twin must hide a flipped bit');
  assert(!isSalvaged || unserved === 0, 'a salvage must correct one flipped bit');
  return `${isSalvaged ? 'salvaged; ' : ''}${unserved} not served, ${failed} named as damaged by the export`;
}

try {
  assert(await node.startWithEncryption(), node.log);
  const objects = await writeDataset(node, 'first');
  await node.stop('SIGKILL');
  const templates = [await saveTemplate('killed', objects)];
  await writeCheckpoint();
  assert(await node.startWithEncryption(), node.log);
  const laterObjects = await writeDataset(node, 'second');
  await node.stop('SIGTERM');
  templates.push(await saveTemplate('checkpointed', [...objects, ...laterObjects]));
  const first = Number(values.first);
  for (let round = first; round < first + Number(values.rounds); round++)
    console.log(await runRound(round, templates[round % templates.length] as (typeof templates)[number]));
} finally {
  await node.stop('SIGKILL');
}
await fs.rm(root, { recursive: true });
console.log('every round passed');
