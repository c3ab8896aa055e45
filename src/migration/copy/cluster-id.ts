import * as z from 'zod';
import type { S3Credential } from '../../common/s3-client/s3-client.ts';
import { parseJsonAs } from './bucket-settings.ts';
import { Endpoint, type EndpointDeps } from './endpoint.ts';
import { ImportError, retry } from './run.ts';

const infoSchema = z.object({ deploymentID: z.string() });

/**
 * Returns the ID of the cluster behind an S3 port.
 *
 * @param credential - An administrator's key. The call must be signed.
 * @throws ImportError or S3ClientError
 */
export async function readClusterId(deps: EndpointDeps, url: string, credential: S3Credential): Promise<string> {
  const target = new Endpoint(deps, url, [url], credential);
  const { body } = await retry({ clock: deps.clock }, () => target.send('GET', { path: 'minio/admin/v3/info' }));
  const info = parseJsonAs(infoSchema, body);
  if (info === null) throw new ImportError('the server does not report a cluster ID');
  return info.deploymentID;
}
