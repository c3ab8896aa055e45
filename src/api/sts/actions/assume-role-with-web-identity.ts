/**
 * AssumeRoleWithWebIdentity: temporary credentials for an OIDC token. The request is not signed. RoleArn names the user
 * to act as. Without it, or with the role "oidc/groups", the session has the permissions of the token's groups.
 * With the providers of `dht server`, RoleArn selects the provider, which determines the policies.
 *
 * @see STS API Reference, AssumeRoleWithWebIdentity; docs/guides/single-sign-on.md
 */
import { ACCOUNT_ID } from '../../../iam/access/account.ts';
import { OidcError, type OidcFailure } from '../../../iam/oidc/oidc-error.ts';
import type { VerifiedIdentity } from '../../../iam/oidc/provider.ts';
import type { SessionParent } from '../../../iam/sts/session-token.ts';
import { getSignInKey } from '../../http/admission/client.ts';
import type { XmlNode } from '../../s3/xml.ts';
import { StsError, type StsCode } from '../sts-error.ts';
import {
  issueSession,
  parseSessionOptions,
  SESSION_PARAMETERS,
  validationError,
  type StsAction,
  type StsRequest,
} from '../sts-request.ts';

/** The AWS SDKs require a RoleArn. No user name contains a slash. */
const GROUPS_ROLE = 'oidc/groups';
const ROLE_ARN = new RegExp(`^arn:(?:aws|minio):iam::[\\w-]*:role/([\\w.@-]{1,63}|${GROUPS_ROLE})$`);

/** The region is ignored. */
const MINIO_ROLE_ARN = /^arn:minio:iam:[\w-]*::role\/([\w-]+)$/;

const ERROR_CODES: Readonly<Partial<Record<OidcFailure, StsCode>>> = {
  denied: 'AccessDenied',
  expired: 'ExpiredTokenException',
  unavailable: 'IDPCommunicationError',
};

export const assumeRoleWithWebIdentity: StsAction = {
  // MinIO's SDKs also send the provider's other tokens, which are not needed.
  parameters: [
    'RoleArn',
    'WebIdentityToken',
    'WebIdentityAccessToken',
    'WebIdentityRefreshToken',
    ...SESSION_PARAMETERS,
  ],
  async handle(request) {
    try {
      return await assumeRole(request);
    } catch (error) {
      if (!(error instanceof OidcError)) throw error;
      if (error.reason !== 'unavailable') request.context.audit?.recordAuthenticationFailure();
      throw new StsError(ERROR_CODES[error.reason] ?? 'InvalidIdentityToken', error.message);
    }
  },
};

async function assumeRole(request: StsRequest): Promise<readonly XmlNode[]> {
  const { parameters, service } = request;
  const { federation } = service;
  // A token file often ends with a newline, which the SDKs send along.
  const token = parameters.get('WebIdentityToken')?.trim();
  if (token === undefined) throw validationError('WebIdentityToken is required.');
  const options = parseSessionOptions(request);
  const { identity, parent } = await federation.providers.count(authenticate(request, token));
  // As in MinIO, a session with a provider's policies ends with the token, unless the request has a duration.
  const endsWithToken = 'policies' in parent && options.durationSeconds === null;
  return [
    ...(await issueSession(
      request,
      parent,
      endsWithToken ? { ...options, maxExpiresMs: identity.expiresMs } : options,
    )),
    ['SubjectFromWebIdentityToken', identity.subject],
    ['Audience', identity.audience],
    ['Provider', identity.issuer],
  ];
}

async function authenticate(
  { parameters, context, service: { federation } }: StsRequest,
  token: string,
): Promise<{ readonly identity: VerifiedIdentity; readonly parent: SessionParent }> {
  const arn = parameters.get('RoleArn');
  const provider = federation.providers.selectByRole(MINIO_ROLE_ARN.exec(arn ?? '')?.[1]);
  const user = provider === null ? parseRoleArn(arn) : null;
  context.audit?.set({ targetUser: user });
  const identity = await (provider ?? federation.providers).verifyToken(
    token,
    getSignInKey(context.remote),
    parameters.get('WebIdentityAccessToken'),
  );
  context.audit?.set({ provider: identity.provider, subject: identity.subject });
  const parent = await (user === null ? federation.mapToPermissions(identity) : federation.mapToUser(identity, user));
  return { identity, parent };
}

/** Returns the name of the user, or null for the token's groups. */
function parseRoleArn(arn: string | undefined): string | null {
  const role = arn === undefined ? GROUPS_ROLE : ROLE_ARN.exec(arn)?.[1];
  if (role === undefined)
    throw validationError(`RoleArn must be arn:aws:iam::${ACCOUNT_ID}:role/USER, or end in role/${GROUPS_ROLE}.`);
  return role === GROUPS_ROLE ? null : role;
}
