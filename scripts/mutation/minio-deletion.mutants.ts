/** Mutants for the deletion of MinIO's files. Each entry is [injected bug, original code, replacement]. */
import { createMutants, type Mutant } from './mutant.ts';

const DIRECTORY = 'src/migration/conversion';
const CRASHES = ['test/unit/migration/conversion/deletion/deletion-crashes.slow.test.ts'];
const UNIT = ['test/unit/migration/conversion/deletion/reclaim.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(`${DIRECTORY}/deletion/key-deletion.ts`, CRASHES, [
    ['an unverified key is deleted', '(await verify()) &&', '((await verify()) || true) &&'],
    ['a batch is not journaled', '[...this.#stuck, ...entries]', 'this.#stuck'],
    ['a batch stays in the fingerprint', 'subtractBatch(this.#state, batch)', 'this.#state'],
    ['a journal is not replayed', 'await deletion.#remove(journal, true)', '[]'],
    ['parts are not synced', 'dataDirectories.length > 0 || isReplay', 'false'],
    ["a killed run's deletions are not synced", ' || isReplay', ''],
    ['an xl.meta is not synced', 'unsynced.push([drive, path]);', ''],
    ["a bucket's directory goes with its last key", "path.includes('/')", "path !== '.'"],
  ]),
  ...createMutants(`${DIRECTORY}/deletion/key-deletion.ts`, UNIT, [
    ['a journal is replayed before it is durable', 'await deletion.#save(state, journal);', ''],
    ['a rewritten key is deleted', 'if (!isSameKey(entry, key)) return false;', ''],
    ['a batch is deleted although it is unsafe', 'await this.#deps.requireSafety();', ''],
    ['the budget is ignored', ' || this.#admittedBytes + bytes > this.#budgetBytes', ''],
    ['an xl.meta goes although its part stays', 'removals.filter(({ hasFailed }) => !hasFailed)', 'removals'],
    ['corrupt remains look like damage', 'looksDamaged || ', ''],
  ]),
  ...createMutants(`${DIRECTORY}/deletion/system-removal.ts`, CRASHES, [
    ['.minio.sys is removed without a record', 'await saveState(marked)', 'marked'],
    ['format.json can come back alone', 'await remover.syncDirectory(drive, MINIO_DIRECTORY);', ''],
    ['the removal of .minio.sys is not synced', "await remover.syncDirectory(drive, '');", ''],
  ]),
  ...createMutants(`${DIRECTORY}/deletion/system-removal.ts`, UNIT, [
    ["another MinIO's .minio.sys is removed", ' && !state.hasDiverged', ''],
  ]),
  ...createMutants(`${DIRECTORY}/deletion/reclaim.ts`, UNIT, [
    ['an unfinished conversion suffices', "state.phase !== 'converted'", 'false'],
    ['the files may have changed', 'sum === keys && ', ''],
    ['a later version counts as deleted', 'modifiedMs > untilMs', 'false'],
    ['a key that was never served counts as deleted', 'key.files.length <= bucket.maxCopies / 2', 'false'],
    ['a lost list counts as empty', 'uncarried === null || mayLackKeys', 'mayLackKeys'],
    ['an uncarried key is deleted', 'pass.uncarried?.has(bucket.name, key.key) === true', 'false'],
    ['an uncarried bucket is deleted', 'names.has(toHash(bucket)) || ', ''],
    ['an ignored change is deleted', ' && !state.hasDiverged', ''],
    ["another cluster's word is taken", 'if (refusal !== null)', 'if (false)'],
    ['what a salvage has lost is deleted', 'return cluster.isSalvaged || ', 'return '],
    ['an unreadable copy suffices', "return 'unreadable';", 'return null;'],
    ['an uncarried setting is deleted', 'uncarried.otherCount > 0', 'false'],
    ['ignored identities are deleted', 'if (state.hasDiverged)', 'if (false)'],
    ['unknown files lose .minio.sys', 'if (others > 0)', 'if (false)'],
    ['a dry run deletes .minio.sys', 'if (!isDryRun) await finish', 'await finish'],
  ]),
  ...createMutants(`${DIRECTORY}/deletion/delete-command.ts`, UNIT, [
    ['a tagged version is not read back', "stored.origin === 'client'", "stored.origin !== 'imported'"],
  ]),
  ...createMutants(`${DIRECTORY}/volume-import.ts`, UNIT, [
    ['a failed key counts as verified', 'verified.has(history)', 'true'],
    ['an earlier copy is trusted', 'verifyData: true, ', ''],
    ['the only copy is overwritten', ', keepsImported: true', ''],
  ]),
  ...createMutants('src/migration/sources/minio-volume/volume-source.ts', UNIT, [
    ['the check reads no data', 'await this.#checkData(verified);', ';'],
    ['the check ignores metadata', 'checkHeaders(modifiedMs, object, this.#checkClock);', ''],
  ]),
  ...createMutants(`${DIRECTORY}/conversion-rules.ts`, UNIT, [
    ['the only copy is discarded', "if (state.deletion !== null) return 'resume';", ''],
    ['a change is converted unasked', ' || accepted === digest) return null', ' || true) return null'],
  ]),
  ...createMutants('src/platform/runtime/conversion/node-file-remover.ts', UNIT, [
    ['a link is followed', "(await realpath(toBytes(location), 'latin1')) !== directory", 'false'],
  ]),
  ...createMutants('src/migration/minio-files.ts', UNIT, [
    ['lost items are ignored', 'ring.lostItems > 0', 'false'],
    ['a full drive hides other causes', 'ring.causes.every(isHarmless)', 'ring.causes.some(isHarmless)'],
  ]),
];
