/** The fields of a replication target, shared by the API and configuration files. */
import * as z from 'zod';

export const TARGET_NAME = /^[a-z0-9][a-z0-9-]{0,62}$/;

export const TARGET_FIELDS = {
  name: z.string().regex(TARGET_NAME),
  // A user name and password in the URL would be stored and listed in plaintext.
  endpoint: z
    .string()
    .max(300)
    .refine(
      (text) => /^https?:\/\/[^/?#@\\\s]+\/?$/.test(text) && URL.canParse(text),
      'Expected https://HOST[:PORT] or http://HOST[:PORT], without a path or credentials',
    ),
  region: z.string().regex(/^[\w-]{1,64}$/, 'Expected a region such as us-east-1'),
  accessKey: z.string().regex(/^[!-+.0-~-]{1,256}$/, 'Expected printable ASCII without spaces, commas or slashes'),
  secret: z.string().min(1).max(1024),
};
