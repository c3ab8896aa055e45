/**
 * AssumeRole: temporary credentials with at most the caller's own permissions. As in MinIO, RoleArn selects nothing. It
 * is accepted because the AWS SDKs require it. ExternalId has no effect, as on AWS if no trust policy tests it.
 *
 * @see STS API Reference, AssumeRole
 */
import { toKeyParent } from '../../../iam/sts/sessions.ts';
import { StsError } from '../sts-error.ts';
import { issueSession, parseSessionOptions, SESSION_PARAMETERS, type StsAction } from '../sts-request.ts';

export const assumeRole: StsAction = {
  parameters: ['RoleArn', 'ExternalId', ...SESSION_PARAMETERS],
  async handle(request) {
    const { key } = await request.authenticate();
    if (key === null)
      throw new StsError('AccessDenied', 'AssumeRole needs an existing access key, even without authentication.');
    if ('claims' in key) throw new StsError('AccessDenied', 'Temporary credentials cannot call AssumeRole.');
    return await issueSession(request, toKeyParent(key), parseSessionOptions(request));
  },
};
