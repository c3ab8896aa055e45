/**
 * AssumeRoleWithWebIdentity: temporary credentials for an OIDC token. The request is not signed. RoleArn names the user
 * to act as. Without it, or with the role "oidc/groups", the session has the permissions of the token's groups.
 *
 * @see STS API Reference, AssumeRoleWithWebIdentity; docs/guides/single-sign-on.md
 */
import { OidcError, type OidcFailure } from '../../../iam/oidc/oidc-error.ts';
import type { XmlNode } from '../../s3/xml.ts';
import { StsError, type StsCode } from '../sts-error.ts';
import {
  ACCOUNT_ID,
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

const ERROR_CODES: Readonly<Partial<Record<OidcFailure, StsCode>>> = {
  denied: 'AccessDenied',
  expired: 'ExpiredTokenException',
  unavailable: 'IDPCommunicationError',
};

export const assumeRoleWithWebIdentity: StsAction = {
  parameters: ['RoleArn', 'WebIdentityToken', ...SESSION_PARAMETERS],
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
  const { parameters, context, service } = request;
  const { federation } = service;
  // A token file often ends with a newline, which the SDKs send along.
  const token = parameters.get('WebIdentityToken')?.trim();
  if (token === undefined) throw validationError('WebIdentityToken is required.');
  const user = parseRoleArn(parameters.get('RoleArn'));
  const options = parseSessionOptions(request);
  context.audit?.set({ targetUser: user });
  const authenticate = async () => {
    const identity = await federation.providers.verifyToken(token);
    context.audit?.set({ provider: identity.provider, subject: identity.subject });
    const parent = await (user === null ? federation.mapToGroups(identity) : federation.mapToUser(identity, user));
    return { identity, parent };
  };
  const { identity, parent } = await federation.providers.count(authenticate());
  return [
    ...(await issueSession(request, parent, options)),
    ['SubjectFromWebIdentityToken', identity.subject],
    ['Audience', identity.audience],
    ['Provider', identity.issuer],
  ];
}

/** Returns the name of the user, or null for the token's groups. */
function parseRoleArn(arn: string | undefined): string | null {
  const role = arn === undefined ? GROUPS_ROLE : ROLE_ARN.exec(arn)?.[1];
  if (role === undefined)
    throw validationError(`RoleArn must be arn:aws:iam::${ACCOUNT_ID}:role/USER, or end in role/${GROUPS_ROLE}.`);
  return role === GROUPS_ROLE ? null : role;
}
