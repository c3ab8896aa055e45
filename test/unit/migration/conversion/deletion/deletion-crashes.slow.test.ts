/** Kills the deletion of MinIO's files, and cuts the power, at random points. dht is only a model. */
import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { createState } from '../../../../../src/migration/conversion/conversion-state.ts';
import { KeyDeletion } from '../../../../../src/migration/conversion/deletion/key-deletion.ts';
import { reclaim } from '../../../../../src/migration/conversion/deletion/reclaim.ts';
import { isRemovingSystem } from '../../../../../src/migration/conversion/deletion/system-removal.ts';
import { scanVolume } from '../../../../../src/migration/conversion/volume-scan.ts';
import type {
  MinioKey,
  MinioVersion,
  MinioVolume,
} from '../../../../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioRemains, openMinioVolume } from '../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { CrashingDrives, KilledError } from '../../../../support/crashing-drives.ts';
import { IS_LONG_RUN } from '../../../../support/long-run.ts';
import { MinioVolumeBuilder } from '../../../../support/minio-volume-builder.ts';

const CRASHES = IS_LONG_RUN ? 2_000 : 80;
const KEYS = ['a', 'a/b', 'dir/', 'deep/er/ü', 'deep/parts', 'z'];
/** dht fails to store the newest version of this key. */
const REJECTED = 'a/rejected';
const BUDGET_KEYS = 3;

class Trial {
  readonly drives = new CrashingDrives(createState({ phase: 'copying' }));
  /** The digests of the versions that dht has. */
  readonly stored = new Map<string, string>();
  readonly expected = new Map<string, string>();
  readonly roots: readonly string[];
  readonly keptFiles: readonly string[];
  #draws = 0;
  readonly #seed: number;

  constructor(seed: number, driveCount: number) {
    this.#seed = seed;
    this.roots = Array.from({ length: driveCount }, (_, i) => `/d${i}`);
    const builder = new MinioVolumeBuilder(this.roots);
    const put = (key: string, isInline: boolean): string =>
      builder.putObject('bucket', key, key, { versionId: 'new', isInline });
    builder.putBucket('bucket');
    builder.putUser('anna', 'anna-secret');
    for (const [i, key] of KEYS.entries()) put(key, i % 3 === 1);
    builder.putDeleteMarker('bucket', 'z');
    builder.putObject('bucket', 'deep/parts', new Map([1, 3].map((number) => [number, Buffer.from('part')])));
    const part = builder.files.entries.keys().find((path) => /^\/d0\/bucket\/a\/[^/]+\/part\.1$/.test(path)) ?? '';
    put(part.replace('/d0/bucket/', '').replace('part.1', 'part.2'), false);
    if (seed % 2 === 1) for (const isInline of [true, false]) put(REJECTED, isInline);
    this.drives.load(builder.files);
    const files = this.drives.listFiles();
    this.keptFiles =
      seed % 2 === 1 ? files.filter((path) => path.includes(REJECTED) || path.includes('.minio.sys')) : [];
  }

  async prepare(): Promise<void> {
    const { fingerprint, minioBytes } = await scanVolume(await this.open(), undefined, async (key) => {
      for (const version of key.versions) this.expected.set(`${key.key} ${version.versionId}`, await digest(version));
    });
    await this.drives.saveState({ ...this.drives.state, fingerprint, minioBytes });
  }

  draw(limit: number): number {
    return hash('md5', `${this.#seed} ${this.#draws++}`, 'buffer').readUInt32BE() % limit;
  }

  open(): Promise<MinioVolume> {
    return openMinioVolume(this.drives, this.roots);
  }

  /** The steps of a conversion that deletes as it goes, or of one that keeps. The command follows either. */
  async run(deletesEarly: boolean): Promise<void> {
    const { drives, roots } = this;
    const deps = { remover: drives, saveState: drives.saveState, requireSafety: () => Promise.resolve() };
    if (drives.state.phase === 'copying') {
      const volume = await this.open();
      const deletion = await KeyDeletion.open({ ...deps, volume }, drives.state, BUDGET_KEYS);
      const keys = await Array.fromAsync(volume.walk('bucket'));
      const offers = keys.map((key) =>
        deletion.offer('bucket', key, 1, async () => (await this.#copy(key)) && deletesEarly),
      );
      for (const result of await Promise.allSettled(offers)) if (result.status === 'rejected') throw result.reason;
      await drives.saveState({ ...(await deletion.finish()), phase: 'converted' });
    }
    const commandDeps = {
      ...{ ...deps, files: drives, drives: roots, onProgress: () => undefined },
      volume: await openMinioRemains(drives, roots),
      readUncarried: () => [{ kind: 'rejected', bucket: 'bucket', key: REJECTED, reason: '' } as const],
      // As if clients had deleted every key, so that only an intact fingerprint lets their files go.
      compare: () => Promise.resolve('superseded' as const),
      isUntouchedSince: () => Promise.resolve(false),
      cluster: { id: 'own', isSalvaged: false },
    };
    await reclaim(commandDeps, { ...drives.state, clusterId: 'own' }, false);
  }

  async #copy({ key, versions }: MinioKey): Promise<boolean> {
    for (const version of versions.toReversed()) {
      if (key === REJECTED && version === versions[0]) return false;
      const md5 = await digest(version);
      this.drives.step();
      this.stored.set(`${key} ${version.versionId}`, md5);
    }
    return true;
  }

  async listViolations(): Promise<string[]> {
    const { drives, stored, expected } = this;
    const violations = this.keptFiles.filter((path) => !drives.entries.has(path)).map((path) => `${path} was deleted`);
    const missing = new Map([...expected].filter(([name, md5]) => stored.get(name) !== md5));
    const hasFormat = this.roots.every((root) => drives.entries.has(`${root}/.minio.sys/format.json`));
    if (hasFormat) {
      const visit = async ({ key, versions }: MinioKey): Promise<void> => {
        for (const version of versions) {
          const name = `${key} ${version.versionId}`;
          if (missing.get(name) === (await digest(version).catch(String))) missing.delete(name);
        }
      };
      const { fingerprint } = await scanVolume(await this.open(), undefined, visit, drives.state);
      if (JSON.stringify(fingerprint) !== JSON.stringify(drives.state.fingerprint)) violations.push('looks changed');
    } else if (!isRemovingSystem(drives.state) && drives.listFiles().length > 0) violations.push('files are orphaned');
    return [...violations, ...missing.keys().map((name) => `${name} is in neither store`)];
  }
}

async function digest(version: MinioVersion): Promise<string> {
  return hash('md5', Buffer.concat(await Array.fromAsync(version.read())));
}

test.each([1, 4])(
  'no crash loses a version or leaves a converted file on %i drives',
  async (driveCount) => {
    for (let seed = 0, crashes = 0; crashes < (driveCount === 1 ? 4 : 1) * CRASHES; seed++) {
      const trial = new Trial(seed, driveCount);
      const { drives } = trial;
      const cutPower = (): void => drives.cutPower(() => trial.draw(2) === 0);
      await trial.prepare();
      for (let attempt = 0, isDone = false; !isDone; attempt++) {
        // Short lives reach the steps of a recovery, and the growing ones make sure that it ends.
        drives.stepsLeft = trial.draw(trial.draw(2) === 0 ? 6 : (15 + 2 * attempt) * driveCount);
        isDone = await trial.run(seed % 4 < 2).then(
          () => drives.stepsLeft >= 0,
          (error: unknown) => (error instanceof KilledError ? false : Promise.reject(error as Error)),
        );
        if (!isDone) crashes++;
        if (isDone || trial.draw(2) === 0) cutPower();
        expect([seed, attempt, await trial.listViolations()]).toEqual([seed, attempt, []]);
      }
      expect([seed, drives.listFiles()]).toEqual([seed, trial.keptFiles]);
      const isEmptied = (path: string): boolean =>
        /\/bucket\/(?:deep|z|dir)/.test(path) || (seed % 2 === 0 && path.length > 3);
      expect([seed, [...drives.entries.keys().filter(isEmptied)]]).toEqual([seed, []]);
    }
  },
  IS_LONG_RUN ? 900_000 : 60_000,
);
