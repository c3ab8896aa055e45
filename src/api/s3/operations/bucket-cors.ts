import {
  createDeleteHandler,
  createGetHandler,
  readConfiguration,
  updateConfiguration,
  createSizeLimitedChange,
} from '../bucket-configuration.ts';
import { buildCorsDocument, parseCors } from '../cors.ts';
import type { ResourceHandler } from '../s3-request.ts';

export const getBucketCors = createGetHandler(
  ({ cors }) => (cors.length === 0 ? null : buildCorsDocument(cors)),
  ['NoSuchCORSConfiguration', 'The CORS configuration does not exist'],
);

export const putBucketCors: ResourceHandler = async (request, _authz, bucket) => {
  const cors = parseCors(await readConfiguration(request, 'CORSConfiguration'));
  await updateConfiguration(request, bucket, createSizeLimitedChange({ cors }));
};

export const deleteBucketCors = createDeleteHandler({ cors: [] });
