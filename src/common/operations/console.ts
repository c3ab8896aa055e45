/** The console's own operations. Its page reaches all others through the relays. */
import * as z from 'zod';
import { sessionSchema } from '../domain/http/identity-types.ts';
import { defineOperation } from './operation.ts';

const MAX_PRESIGNED_SECONDS = 7 * 24 * 3600;

const SESSION = {
  port: 'console',
  permission: 'public',
  credentials: ['console', 'temporary', 'anonymous'],
  requires: 'process',
  maxBodyBytes: 16 * 1024,
} as const;
const urlSchema = z.object({ url: z.string() });

export const GetConsoleSession = defineOperation({
  name: 'GetConsoleSession',
  route: 'GET /session',
  summary: 'Get the signed-in user, and the ways to sign in',
  ...SESSION,
  output: sessionSchema,
});

export const ConsoleSignIn = defineOperation({
  name: 'ConsoleSignIn',
  route: 'POST /session',
  summary: 'Sign in with an access key or a sign-in link',
  ...SESSION,
  body: z.union(
    [z.strictObject({ link: z.string() }), z.strictObject({ accessKey: z.string(), secretKey: z.string() })],
    'Specify accessKey and secretKey, or link',
  ),
  output: sessionSchema,
});

export const ConsoleSignOut = defineOperation({
  name: 'ConsoleSignOut',
  route: 'DELETE /session',
  summary: 'End the session on all nodes',
  ...SESSION,
  output: sessionSchema,
});

export const StartOidcSignIn = defineOperation({
  name: 'StartOidcSignIn',
  route: 'POST /oidc/start',
  summary: "Get an OIDC provider's sign-in URL",
  ...SESSION,
  body: z.strictObject({ provider: z.string(), origin: z.string().describe('Of the console page.') }),
  output: urlSchema,
});

export const ConsoleSignInByOidc = defineOperation({
  name: 'ConsoleSignInByOidc',
  route: 'POST /oidc/session',
  summary: "Sign in with an OIDC provider's response",
  ...SESSION,
  body: z.strictObject({ query: z.string().describe('With which the provider redirected the browser.') }),
  output: sessionSchema,
});

/** Needs no permission, because the URL is authorized when it is used. */
export const CreateShareLink = defineOperation({
  name: 'CreateShareLink',
  route: 'POST /links',
  summary: 'Presign the URL of an object',
  ...SESSION,
  requires: 'quorum',
  permission: 'none',
  credentials: ['console', 'temporary'],
  body: z.strictObject({
    path: z.string().regex(/^\/[^?#\s]+$/, 'Expected /BUCKET/KEY, percent-encoded'),
    seconds: z.number().min(1).max(MAX_PRESIGNED_SECONDS),
  }),
  output: urlSchema,
});
