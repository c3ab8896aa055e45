import type { BodyId } from '../../common/domain/ids.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { getBodyDirectory, getSetAsideDirectory, getStagingDirectory } from './body-format.ts';

/** Moves the files out of the reach of garbage collection. */
export async function setBodiesAside(disk: Disk, directory: string, bodyIds: readonly BodyId[]): Promise<void> {
  const target = getSetAsideDirectory(directory);
  await disk.makeDirectory(target);
  const groups = [
    ...[...Map.groupBy(bodyIds, (id) => getBodyDirectory(directory, id))].map(([from, ids]) => ({
      from,
      ids,
      suffix: '',
    })),
    { from: getStagingDirectory(directory), ids: bodyIds, suffix: '.staged' },
  ];
  for (const { from, ids, suffix } of groups) {
    const names = new Set(await disk.list(from));
    const present = ids.filter((id) => names.has(id));
    if (present.length === 0) continue;
    for (const id of present) await disk.rename(`${from}/${id}`, `${target}/${id}${suffix}`);
    await disk.syncDirectory(target);
    await disk.syncDirectory(from);
  }
}
