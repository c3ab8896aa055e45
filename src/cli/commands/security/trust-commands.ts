/** `dht user trust` and `dht user untrust`: manage the web identities that may act as a user. */
import type { Command } from 'commander';
import type { UserJson } from '../../../common/domain/http/identity-types.ts';
import { ChangeUserTrust, GetUser } from '../../../common/operations/identities.ts';
import type { Input } from '../../../common/operations/operation.ts';
import type { CommandContext } from '../command-context.ts';
import { EXIT } from '../../../common/domain/errors/exit-codes.ts';
import { CommandFailure } from '../command-failure.ts';
import { NodeClient } from '../connection/node-client.ts';
import { printResult } from '../output.ts';

export function registerTrustCommands(user: Command, context: CommandContext): void {
  const changeTrust = (targetUser: string, body: Input<typeof ChangeUserTrust>['body']): Promise<UserJson> =>
    new NodeClient(context).call(ChangeUserTrust, { targetUser, body });
  user
    .command('trust <name> <provider> <subject>')
    .description('let the tokens of an OIDC subject act as the user, through AssumeRoleWithWebIdentity')
    .action(async (name: string, provider: string, subject: string) => {
      const updated = await changeTrust(name, { provider, subject, trusted: true });
      const roleArn = `arn:aws:iam::000000000000:role/${name}`;
      printResult(context, { ...updated, roleArn }, [`role ARN  ${roleArn}`]);
    });
  user
    .command('untrust <name> <provider> <subject>')
    .description('stop trusting an OIDC subject; its sessions end within seconds')
    .action(async (name: string, provider: string, subject: string) => {
      const { webIdentities = [] } = await new NodeClient(context).call(GetUser, { targetUser: name });
      // A typo must not look like a revocation.
      if (!webIdentities.some((trusted) => trusted.provider === provider && trusted.subject === subject))
        throw new CommandFailure(EXIT.ABSENT, `user ${name} does not trust this subject; see "dht user list"`);
      printResult(context, await changeTrust(name, { provider, subject, trusted: false }), []);
    });
}
