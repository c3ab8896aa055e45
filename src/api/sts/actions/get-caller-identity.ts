/**
 * GetCallerIdentity. It needs no permission.
 *
 * @see STS API Reference, GetCallerIdentity
 */
import { ACCOUNT_ID } from '../../../iam/access/account.ts';
import { describeCaller, type StsAction } from '../sts-request.ts';

export const getCallerIdentity: StsAction = {
  parameters: [],
  acceptsPresignedUrl: true,
  async handle(request) {
    const { arn, userId } = describeCaller(await request.authenticate());
    return [
      ['Arn', arn],
      ['UserId', userId],
      ['Account', ACCOUNT_ID],
    ];
  },
};
