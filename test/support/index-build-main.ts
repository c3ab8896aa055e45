/**
 * Runs `dht` with an index build that a test controls through files in the working directory. It lasts while `building`
 * exists, and then fails if the data directory's path includes the contents of `full`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { DhtError } from '../../src/common/domain/errors/error-catalog.ts';
import { LocalStore } from '../../src/storage/local-store.ts';

const open = LocalStore.open.bind(LocalStore);
LocalStore.open = async (deps, options) => {
  deps.onIndexBuild?.();
  while (existsSync('building')) await sleep(20);
  if (existsSync('full') && options.directory.includes(readFileSync('full', 'utf8')))
    throw new DhtError('DHT_ERR_DISK_FULL', 'the conversion needs 123 MiB');
  return await open(deps, options);
};
await import('../../src/app/main.ts');
