import { S3Error, type S3Code } from '../../http/s3-error.ts';
import { createGetHandler } from '../bucket-configuration.ts';
import type { ResourceHandler } from '../s3-request.ts';

const alwaysFail =
  (code: S3Code, message: string): ResourceHandler =>
  () =>
    Promise.reject(new S3Error(code, message));

/**
 * Handlers for unimplemented bucket configuration. They return the defaults of a new bucket, because some clients read
 * these at startup and fail on an error.
 */
export const UNIMPLEMENTED_CONFIGURATION = {
  accelerate: createGetHandler(() => ['AccelerateConfiguration', []]),
  logging: createGetHandler(() => ['BucketLoggingStatus', []]),
  requestPayment: createGetHandler(() => ['RequestPaymentConfiguration', [['Payer', 'BucketOwner']]]),
  website: alwaysFail('NoSuchWebsiteConfiguration', 'The specified bucket does not have a website configuration'),
};
