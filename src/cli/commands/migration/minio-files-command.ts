/** `dht minio-files delete`: frees the space of MinIO's files after `dht server` has converted them. */
import { isDeepStrictEqual } from 'node:util';
import type { Command } from 'commander';
import type { RingJson } from '../../../common/domain/http/cluster-types.ts';
import { formatBytes } from '../../../common/domain/formatting/byte-text.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { GetCluster } from '../../../common/operations/cluster.ts';
import { readClusterId } from '../../../migration/copy/cluster-id.ts';
import { Endpoint } from '../../../migration/copy/endpoint.ts';
import { isReportable } from '../../../migration/copy/run.ts';
import { describeCluster, findRisk, type KeptReason, type MinioFilesReport } from '../../../migration/minio-files.ts';
import { DEFAULT_REGION } from '../../../common/s3-client/signing.ts';
import type { CommandContext } from '../command-context.ts';
import { resolveGatewayUrls, resolvePermanentKey } from '../connection/connection-settings.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure, createUsageError, ReportedFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { printNotice, printResult } from '../output.ts';

const REASONS: Readonly<Record<KeptReason, string>> = {
  'not-converted': 'with versions that were not converted',
  unverified: 'that are missing or different in dht, and may be the only copy',
  foreign: 'that are converted, but that another program may have written',
  damaged: 'whose metadata is damaged',
  unreadable: 'whose copy in dht cannot be read',
  undeletable: 'that are converted, but have files that cannot be read or deleted',
};

export function registerMinioFilesCommand(program: Command, context: CommandContext): void {
  program
    .command('minio-files')
    .description('manage the files that remain after "dht server" has converted a volume of MinIO')
    .command('delete')
    .description("permanently delete MinIO's files of all that was converted; run it on the server's host")
    .option('--dry-run', 'check everything and show the result, but delete nothing')
    .option('--force', 'confirm that MinIO has stopped, if it has left no record of a shutdown')
    .action(({ dryRun = false, force = false }: { readonly dryRun?: boolean; readonly force?: boolean }) =>
      deleteFiles(context, dryRun, force),
    );
}

async function deleteFiles(context: CommandContext, isDryRun: boolean, isForced: boolean): Promise<void> {
  const { deps } = context;
  const client = new NodeClient(context);
  const readHealthyRing = async (): Promise<RingJson> => {
    const ring = await client.call(GetCluster, {});
    const risk = findRisk(ring);
    if (risk !== null) throw new CommandFailure(EXIT.CONFLICT, `MinIO's files may still be needed. ${risk}`);
    return ring;
  };
  const ring = await readHealthyRing();
  const drives = ring.minioDrives;
  if (drives === undefined) throw new CommandFailure(EXIT.ABSENT, 'this server has not converted a volume of MinIO');
  const cluster = describeCluster(ring);
  const target = await connect(context, cluster.id);
  const requireHealth = async (): Promise<void> => {
    if (!isDeepStrictEqual(describeCluster(await readHealthyRing()), cluster))
      throw new CommandFailure(EXIT.CONFLICT, 'the cluster was replaced or salvaged meanwhile; run the command again');
  };
  const report = await deps
    .deleteMinioFiles({
      ...{ drives, cluster, isDryRun, isForced, target, requireHealth },
      onProgress: (text) => printNotice(deps.terminal, text),
    })
    .catch((error: unknown) => {
      throw error instanceof DhtError ? new CommandFailure(EXIT.CONFLICT, error.message, error.code) : error;
    });
  printResult(context, report, formatReport(report));
  if (report.kept.some(({ reason }) => reason === 'undeletable'))
    throw new ReportedFailure(EXIT.ERROR, 'some files could not be deleted');
  if (report.kept.some(({ reason }) => reason === 'unreadable'))
    throw new ReportedFailure(EXIT.ERROR, "some of dht's copies could not be read");
}

/** In another cluster, every version would look as if a client had deleted it. */
async function connect(context: CommandContext, clusterId: string): Promise<Endpoint> {
  const { deps } = context;
  const key = await resolvePermanentKey(context);
  if (key === null) throw createUsageError("this command needs an administrator's permanent access key; set DHT_TOKEN");
  const credential = { key, region: DEFAULT_REGION };
  const urls = resolveGatewayUrls(context);
  for (const url of urls) {
    const found = await readClusterId(deps, url, credential).catch((error: unknown) => {
      throw isReportable(error)
        ? new CommandFailure(EXIT.ERROR, `${error.message}; check DHT_URL and DHT_TOKEN`)
        : error;
    });
    if (found !== clusterId)
      throw new CommandFailure(
        EXIT.CONFLICT,
        `${url} belongs to another cluster; set DHT_URL to this server's S3 port`,
      );
  }
  return new Endpoint(deps, 'dht', urls, credential);
}

function formatReport({ isDryRun, deleted, kept, system, systemReasons }: MinioFilesReport): readonly string[] {
  if (system === 'absent' && deleted.keys === 0 && kept.length === 0) return ['The drives have no files of MinIO.'];
  const [deletedVerb, keptVerb] = isDryRun ? ['Would delete', 'Would keep'] : ['Deleted', 'Kept'];
  const describe = ({ keys, bytes }: MinioFilesReport['deleted']): string =>
    `the files of ${keys} ${keys === 1 ? 'key' : 'keys'} (${formatBytes(bytes)})`;
  return [
    `${deletedVerb} ${describe(deleted)}.`,
    ...kept.flatMap((group) => [
      `${keptVerb} ${describe(group)} ${REASONS[group.reason]}:`,
      ...group.examples.map((name) => `  ${name}`),
      ...(group.keys > group.examples.length ? [`  and ${group.keys - group.examples.length} more`] : []),
    ]),
    ...(system === 'deleted'
      ? [`${deletedVerb} .minio.sys, with MinIO's users, settings and incomplete multipart uploads.`]
      : []),
    ...(system === 'kept' ? [`${keptVerb} .minio.sys, which holds secret keys, because:`] : []),
    ...systemReasons.map((text) => `  ${text}`),
  ];
}
