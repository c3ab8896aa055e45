/** Response bodies that describe users, groups, policies, access keys and console sessions. See schema-parts.ts. */
import * as z from 'zod';
import { boolean, lostNames, nextCursor, string, strings, timestamp, type InferJson } from './schema-parts.ts';

export const grantSchema = z.object({ resource: string, permissions: strings });
export type GrantJson = InferJson<typeof grantSchema>;

const managedBy = z.literal('declaration').nullable().describe('Set if a declaration created the record.');

export const userSchema = z.object({
  name: string,
  id: string.describe('The canonical user ID, by which S3 identifies owners and grantees. It is never reused.'),
  grants: z.array(grantSchema),
  mayCreateBuckets: boolean,
  roles: strings,
  policies: strings,
  groups: strings,
  isDisabled: boolean,
  managedBy,
  webIdentities: z
    .array(z.object({ provider: string, subject: string }))
    .optional()
    .describe('The OIDC subjects that may act as the user. Absent if there are none. PUT does not change them.'),
  version: string.optional().describe('Only from a GET of one user. Pass it to PUT to detect concurrent changes.'),
});
export type UserJson = InferJson<typeof userSchema>;

export const userListSchema = z.object({ users: z.array(userSchema), lost: lostNames, cursor: nextCursor });

export const policySchema = z.object({
  name: string,
  isBuiltIn: boolean,
  managedBy,
  document: string.describe('The policy as JSON text.'),
  version: string.optional().describe('Only from a GET. Pass it to PUT to detect concurrent changes.'),
});
export type PolicyJson = InferJson<typeof policySchema>;

export const policyListSchema = z.object({
  policies: z.array(policySchema.omit({ document: true, version: true })),
  lost: lostNames,
  cursor: nextCursor,
});
export type PolicyListJson = InferJson<typeof policyListSchema>;

export const groupSchema = z.object({ name: string, policies: strings, isDisabled: boolean, managedBy });
export type GroupJson = InferJson<typeof groupSchema>;

export const groupDetailsSchema = groupSchema.extend({ members: strings });
export type GroupDetailsJson = InferJson<typeof groupDetailsSchema>;

export const groupListSchema = z.object({ groups: z.array(groupSchema), lost: lostNames, cursor: nextCursor });

export const keySchema = z.object({
  accessKey: string,
  user: string,
  userId: string.optional().describe('The canonical ID of a single sign-on user, whose name may not be unique.'),
  created: timestamp,
  expires: timestamp.nullable(),
  lastUsed: timestamp.nullable(),
  isDisabled: boolean,
  name: string.nullable(),
  description: string.nullable(),
  policy: string.nullable().describe('The inline policy as JSON text. It limits the permissions of the key.'),
});
export type KeyJson = InferJson<typeof keySchema>;

export const keyListSchema = z.object({ keys: z.array(keySchema), lost: lostNames, cursor: nextCursor });

export const newKeySchema = z.object({
  user: string,
  accessKey: string,
  secretKey: string,
  expires: timestamp.optional().describe('Only with single sign-on.'),
});
export type NewKeyJson = InferJson<typeof newKeySchema>;

export const sessionSchema = z.object({
  isOpen: boolean.describe('Whether authentication is disabled.'),
  mayRun: boolean.describe('Whether the caller may add and remove nodes.'),
  providers: z.array(z.object({ name: string, label: string })).describe('For single sign-on.'),
  user: userSchema
    .pick({ name: true, roles: true, mayCreateBuckets: true })
    .extend({
      isTemporary: boolean.describe('True with single sign-on, which cannot make administrative changes.'),
      accessKey: string.nullable().describe('The key that opened the session. Null with single sign-on.'),
      mayManageOwnKeys: boolean,
      id: string.optional().describe('The canonical ID. Only with single sign-on.'),
    })
    .nullable(),
});
export type SessionJson = InferJson<typeof sessionSchema>;

export const signInLinkSchema = z.object({ path: string.describe('Relative to the console URL.') });
export type SignInLinkJson = InferJson<typeof signInLinkSchema>;
