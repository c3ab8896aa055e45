/** `mc quota`. MinIO limits only bytes, so a limit on objects is kept. */
import * as z from 'zod';
import { ADMIN_KEY, defineCall, parseBody } from './admin-call.ts';

const bucketQuery = z.strictObject({ bucket: z.string() });
/** 0 means no limit. */
const byteLimit = z.int().nonnegative().default(0);
const unsupportedLimit = z.literal(0, 'Only a size limit is supported').optional();
const quotaBody = z.strictObject({
  size: byteLimit,
  /** The size, in older clients. */
  quota: byteLimit,
  quotatype: z.literal('hard').optional(),
  rate: unsupportedLimit,
  requests: unsupportedLimit,
});

export const QUOTA_CALLS = {
  'GET get-bucket-quota': defineCall({
    operation: 'GetBucketQuota',
    access: { ...ADMIN_KEY, effects: ['s3:GetBucketQuota'] },
    query: bucketQuery,
    run: async ({ services: { store }, query }) => {
      const size = (await store.buckets.get(query.bucket)).quota?.bytes ?? null;
      return size === null ? {} : { size, quota: size, quotatype: 'hard' };
    },
  }),
  'PUT set-bucket-quota': defineCall({
    operation: 'PutBucketQuota',
    access: { ...ADMIN_KEY, effects: ['s3:PutBucketQuota'] },
    query: bucketQuery,
    run: async ({ services: { store }, query: { bucket }, body, audit }) => {
      audit({ bucket });
      const limits = parseBody(quotaBody, body);
      const bytes = limits.size || limits.quota || null;
      await store.buckets.update(await store.buckets.get(bucket), ({ quota }) => {
        const objects = quota?.objects ?? null;
        return { quota: bytes === null && objects === null ? null : { bytes, objects } };
      });
    },
  }),
};
