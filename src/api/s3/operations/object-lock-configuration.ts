import type { ObjectLock } from '../../../model/buckets/bucket.ts';
import { S3Error } from '../../http/errors/s3-error.ts';
import { createGetHandler, readConfiguration, updateConfigurationOnAllNodes } from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';
import { malformedXml, type XmlElement, type XmlNode } from '../xml.ts';

const MAX_RETENTION = { Days: 36_500, Years: 100 };

export const getObjectLockConfiguration = createGetHandler(
  ({ objectLock }) => {
    if (objectLock === null) return null;
    const rule = objectLock.default;
    const retention: XmlNode =
      rule === null
        ? null
        : [
            'Rule',
            [
              [
                'DefaultRetention',
                [
                  ['Mode', rule.mode],
                  [rule.unit, rule.count],
                ],
              ],
            ],
          ];
    return ['ObjectLockConfiguration', [['ObjectLockEnabled', 'Enabled'], retention]];
  },
  ['ObjectLockConfigurationNotFoundError', 'Object Lock configuration does not exist for this bucket'],
);

export const putObjectLockConfiguration: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'ObjectLockConfiguration');
  root.childEnum('ObjectLockEnabled', ['Enabled']);
  const rule = root.child('Rule')?.child('DefaultRetention') ?? null;
  const objectLock: ObjectLock = { default: rule === null ? null : parseRetentionRule(rule) };
  await updateConfigurationOnAllNodes(request, bucket, ({ versioning }) => {
    if (versioning !== 'enabled')
      throw new S3Error('InvalidBucketState', 'Versioning must be enabled on the bucket to apply Object Lock.');
    return { objectLock };
  });
};

function parseRetentionRule(rule: XmlElement): NonNullable<ObjectLock['default']> {
  const mode = rule.childEnum('Mode', ['GOVERNANCE', 'COMPLIANCE']);
  const days = rule.childText('Days');
  const years = rule.childText('Years');
  if ((days === null) === (years === null))
    throw malformedXml('DefaultRetention requires exactly one of Days and Years');
  const count = Number(days ?? years);
  const unit = days === null ? 'Years' : 'Days';
  if (count <= 0 || count > MAX_RETENTION[unit])
    throw new S3Error('InvalidRetentionPeriod', `${unit} must be an integer from 1 to ${MAX_RETENTION[unit]}.`);
  return { mode, unit, count };
}
