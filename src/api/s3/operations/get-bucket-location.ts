import type { ResourceHandler } from '../s3-request.ts';

/** S3 reports this region as an empty LocationConstraint. */
const DEFAULT_REGION = 'us-east-1';

export const getBucketLocation: ResourceHandler = (request, _authz, { location }) => {
  request.respondXml(['LocationConstraint', location ?? (request.region === DEFAULT_REGION ? '' : request.region)]);
  return Promise.resolve();
};
