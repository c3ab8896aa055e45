/** `dht webhook`: manages the destinations of bucket notifications. */
import type { Command } from 'commander';
import { formatDuration } from '../../../common/domain/formatting/duration-text.ts';
import { describeTargetId } from '../../../common/domain/targets/notification-target.ts';
import {
  DEFAULT_WEBHOOK_TIMEOUT_SECONDS,
  MAX_WEBHOOK_CA_BYTES,
  MAX_WEBHOOK_TIMEOUT_SECONDS,
} from '../../../common/domain/targets/webhook.ts';
import { decodePem, decodeText } from '../../../common/domain/text/decode-text.ts';
import { GetWebhookLag } from '../../../common/operations/cluster.ts';
import { DeleteWebhook, ListWebhooks, PutWebhook, TestWebhook } from '../../../common/operations/configuration.ts';
import type { CommandContext } from '../command-context.ts';
import { createUsageError } from '../command-failure.ts';
import { createIntegerParser } from '../option-parsers.ts';
import { printLostRecords } from '../recovery/lost-commands.ts';
import { NodeClient } from '../connection/node-client.ts';
import { printNotice, printResult } from '../output.ts';
import { readTextFile } from '../input-files.ts';

interface AddFlags {
  readonly authTokenFile?: string;
  readonly webhookCaFile?: string;
  readonly responseTimeout?: number;
  readonly replace?: boolean;
}

export function registerWebhookCommand(program: Command, context: CommandContext): void {
  const list = (): Promise<void> => listWebhooks(context);
  const webhook = program
    .command('webhook')
    .description('manage the webhooks and brokers of bucket notifications')
    .action(list);
  webhook.command('list').alias('ls').description('list webhooks, brokers and the buckets that use them').action(list);
  webhook
    .command('status')
    .description('show the backlog and the last error of each webhook and broker')
    .action(() => showStatus(context));
  webhook
    .command('add <name> <url>')
    .description('register a URL to which bucket owners can send events')
    .option('--auth-token-file <file>', 'file containing a bearer token, or "Basic" and the encoded credentials')
    .option('--webhook-ca-file <file>', "PEM file of the authority that signed the receiver's certificate")
    .option(
      '--response-timeout <seconds>',
      `how long to wait for a response (default: ${DEFAULT_WEBHOOK_TIMEOUT_SECONDS})`,
      createIntegerParser(1, MAX_WEBHOOK_TIMEOUT_SECONDS),
    )
    .option('--replace', 'replace an existing webhook; its queued events go to the new URL')
    .action((name: string, url: string, flags: AddFlags) => addWebhook(context, name, url, flags));
  webhook
    .command('remove <name>')
    .alias('rm')
    .description('unregister a webhook that no bucket uses')
    .option('--dry-run', 'only check that the webhook can be removed')
    .action((name: string, { dryRun = false }: { dryRun?: boolean }) => removeWebhook(context, name, dryRun));
  webhook
    .command('test <name>')
    .description('send a test event; name a broker as NAME:kafka, NAME:amqp or NAME:nats')
    .action((name: string) => testWebhook(context, name));
  for (const command of webhook.commands) command.allowExcessArguments().hook('preAction', rejectMisplacedUrl);
}

/** A URL may contain a password. A usage error would quote it, and as a name it would reach the node's logs. */
function rejectMisplacedUrl(command: Command): void {
  const { args, registeredArguments } = command;
  if (args.length > registeredArguments.length) throw createUsageError(`too many arguments for '${command.name()}'`);
  if (args[0]?.includes('://')) throw createUsageError("the webhook's name must come first, not its URL");
}

async function listWebhooks(context: CommandContext): Promise<void> {
  const { webhooks, lost } = await new NodeClient(context).call(ListWebhooks);
  printLostRecords(context, [{ lost }]);
  const lines = webhooks.map(({ name, arn, endpoint, source, buckets }) =>
    [name, arn, endpoint, buckets.join(', ') || 'not in use', ...(source === 'api' ? [] : ['(from settings)'])].join(
      '  ',
    ),
  );
  printResult(context, webhooks, lines);
}

async function showStatus(context: CommandContext): Promise<void> {
  const client = new NodeClient(context);
  const { webhooks, lost } = await client.call(ListWebhooks);
  const { webhooks: backlogs, missingNodes } = await client.call(GetWebhookLag);
  printLostRecords(context, [{ lost }]);
  const targets = [...new Set([...webhooks, ...backlogs].map(({ name }) => name))].map((name) => {
    const { pendingKeys = 0, lagSeconds = 0 } = backlogs.find((backlog) => backlog.name === name) ?? {};
    const target = webhooks.find((webhook) => webhook.name === name);
    const lastError = target === undefined ? 'the target is not defined' : (target.lastError ?? null);
    return { name, pendingKeys, lagSeconds, lastError };
  });
  const lines = targets.map(({ name, pendingKeys, lagSeconds, lastError }) => {
    const backlog = `keys with events waiting: ${pendingKeys}, the oldest for ${formatDuration(lagSeconds)}`;
    const error = lastError === null ? '' : `  error on this node: ${lastError}`;
    return `${name}  ${pendingKeys === 0 ? 'no events waiting' : backlog}${error}`;
  });
  printResult(context, { targets, missingNodes }, lines);
  if (missingNodes.length > 0)
    printNotice(context.deps.terminal, `no reply from ${missingNodes.join(', ')}; the backlog covers only the others`);
}

async function addWebhook(context: CommandContext, name: string, endpoint: string, flags: AddFlags): Promise<void> {
  const authToken = await readOptionalFile(context, '--auth-token-file', flags.authTokenFile);
  const ca = await readOptionalFile(context, '--webhook-ca-file', flags.webhookCaFile, decodePem);
  const body = { endpoint, authToken, ca, timeoutSeconds: flags.responseTimeout, replace: flags.replace ?? false };
  const webhook = await new NodeClient(context).call(PutWebhook, { webhook: name, body });
  printResult(context, webhook, [`${webhook.name}  ${webhook.arn}  ${webhook.endpoint}`]);
  if (webhook.hasAuthToken && endpoint.startsWith('http:'))
    printNotice(context.deps.terminal, 'this URL does not use TLS, so the token or password travels in plaintext');
}

async function removeWebhook(context: CommandContext, name: string, dryRun: boolean): Promise<void> {
  await new NodeClient(context).call(DeleteWebhook, { webhook: name, dryRun });
  printResult(context, { name, dryRun }, [`${dryRun ? 'would remove' : 'removed'} webhook ${name}`]);
}

async function testWebhook(context: CommandContext, name: string): Promise<void> {
  const { status } = await new NodeClient(context).call(TestWebhook, { webhook: name });
  const detail = status === null ? '' : ` with status ${status}`;
  printResult(context, { name, status }, [`${describeTargetId(name)} accepted the test event${detail}`]);
}

async function readOptionalFile(
  context: CommandContext,
  source: string,
  path?: string,
  decode = decodeText,
): Promise<string | null> {
  if (path === undefined) return null;
  return (await readTextFile(context, { path, maxBytes: MAX_WEBHOOK_CA_BYTES, source }, decode)).trim();
}
