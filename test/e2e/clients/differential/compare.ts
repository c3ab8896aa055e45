import type { Comparison } from './differences.ts';
import type { Endpoint, Result } from './endpoint.ts';
import type { SeededWorkload } from './seeded-workload.ts';

/**
 * Sends each request of the workload to this server and to MinIO, and yields both results. Version and upload IDs
 * differ between the servers, so they are replaced by shared aliases.
 */
export async function* compare(
  workload: SeededWorkload,
  count: number,
  ourServer: Endpoint,
  minioServer: Endpoint,
): AsyncGenerator<Comparison> {
  for (const request of workload.requests(count)) {
    const [ourResult, minioResult] = await Promise.all([ourServer.execute(request), minioServer.execute(request)]);
    const minioIds = findUnaliasedIds(minioServer.withAliases(minioResult));
    for (const [i, id] of findUnaliasedIds(ourServer.withAliases(ourResult)).entries()) {
      const minioId = minioIds[i];
      if (minioId === undefined) break;
      const alias = `{id-${ourServer.ids.size}}`;
      ourServer.ids.set(alias, id);
      minioServer.ids.set(alias, minioId);
    }
    const [ours, minio] = [ourServer.withAliases(ourResult), minioServer.withAliases(minioResult)];
    workload.recordResponse(request, ours, minio);
    yield { request, ours, minio, isVersioned: workload.isVersioned };
  }
}

/** Returns the version and upload IDs in a result that have no alias yet. */
function findUnaliasedIds(result: Result): string[] {
  const markers = [...(result['Deleted'] ?? '').matchAll(/DeleteMarkerVersionId=([^,)]+)/g)].map((match) => match[1]);
  return [result['x-amz-version-id'], result['UploadId'], ...markers].filter(
    (id): id is string => id !== undefined && id !== 'null' && !id.startsWith('{'),
  );
}
