import {
  createDeleteHandler,
  createGetHandler,
  readConfiguration,
  updateConfiguration,
} from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';
import type { XmlNode } from '../xml.ts';

const BLOCK_SETTINGS = [
  ['BlockPublicAcls', 'blockPublicAcls'],
  ['IgnorePublicAcls', 'ignorePublicAcls'],
  ['BlockPublicPolicy', 'blockPublicPolicy'],
  ['RestrictPublicBuckets', 'restrictPublicBuckets'],
] as const;

export const getPublicAccessBlock = createGetHandler(
  ({ publicAccessBlock }) =>
    publicAccessBlock === null
      ? null
      : [
          'PublicAccessBlockConfiguration',
          BLOCK_SETTINGS.map(([name, setting]): XmlNode => [name, publicAccessBlock[setting]]),
        ],
  ['NoSuchPublicAccessBlockConfiguration', 'The public access block configuration was not found'],
);

export const putPublicAccessBlock: ResourceHandler = async (request, _authz, bucket) => {
  const root = await readConfiguration(request, 'PublicAccessBlockConfiguration');
  const [blockPublicAcls = false, ignorePublicAcls = false, blockPublicPolicy = false, restrictPublicBuckets = false] =
    BLOCK_SETTINGS.map(([name]) => root.childText(name)?.toLowerCase() === 'true');
  const publicAccessBlock = { blockPublicAcls, ignorePublicAcls, blockPublicPolicy, restrictPublicBuckets };
  await updateConfiguration(request, bucket, () => ({ publicAccessBlock }));
};

export const deletePublicAccessBlock = createDeleteHandler({ publicAccessBlock: null });
