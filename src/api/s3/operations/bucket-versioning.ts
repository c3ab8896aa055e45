import { S3Error } from '../../http/errors/s3-error.ts';
import { createGetHandler, readConfiguration, updateConfigurationOnAllNodes } from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';

export const getBucketVersioning = createGetHandler(({ versioning }) => [
  'VersioningConfiguration',
  [versioning === 'off' ? null : ['Status', versioning === 'enabled' ? 'Enabled' : 'Suspended']],
]);

export const putBucketVersioning: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'VersioningConfiguration');
  for (const name of ['MfaDelete', 'MFADelete'])
    if (root.child(name) !== null && root.childEnum(name, ['Enabled', 'Disabled']) === 'Enabled')
      throw new S3Error('NotImplemented', 'MFA Delete is not supported.');
  // This is what GetBucketVersioning returns for such a bucket.
  if (root.child('Status') === null && bucket.versioning === 'off') return request.respond(200);
  const status = root.childEnum('Status', ['Enabled', 'Suspended']);
  await updateConfigurationOnAllNodes(request, bucket, ({ objectLock }) => {
    if (objectLock !== null && status === 'Suspended')
      throw new S3Error(
        'InvalidBucketState',
        'An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.',
      );
    return { versioning: status === 'Enabled' ? 'enabled' : 'suspended' };
  });
};
