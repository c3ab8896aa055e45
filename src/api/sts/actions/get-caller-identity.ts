/**
 * GetCallerIdentity. It needs no permission.
 *
 * @see STS API Reference, GetCallerIdentity
 */
import { ACCOUNT_ID } from '../../../iam/access/account.ts';
import { describeCallerIdentity, type StsAction } from '../sts-request.ts';

export const getCallerIdentity: StsAction = {
  parameters: [],
  acceptsPresignedUrl: true,
  async handle(request) {
    const { arn, userId } = describeCallerIdentity(await request.authenticate());
    return [
      ['Arn', arn],
      ['UserId', userId],
      ['Account', ACCOUNT_ID],
    ];
  },
};
