/** Mutants for the checks that keep notifications from being lost, or from reaching someone who may not see them. */
import { createMutants, createPermissionMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/services/notifications.slow.test.ts'];
const SIMULATION = ['test/simulation/must-fail/notification-rules.slow.test.ts'];
const OUTBOX = ['test/unit/model/jobs/outbox.test.ts'];
const PACING = ['test/simulation/cluster/model/webhook-pacing.slow.test.ts'];
const DIRECTORY = 'src/services/notifications';

export const MUTANTS: readonly Mutant[] = [
  ...createPermissionMutants('configuration', [['any user manages webhooks', 'PutWebhook', 'none']]),
  ...createMutants('src/iam/access/actions.ts', TESTS, [
    ['a writer sets rules', "'s3:PutBucketNotification': 'administer'", "'s3:PutBucketNotification': 'write'"],
    ['a writer listens', "'s3:ListenBucketNotification': 'list'", "'s3:ListenBucketNotification': 'write'"],
  ]),
  ...createMutants('src/api/s3/operations/listen-bucket-notification.ts', TESTS, [
    [
      'a listener ignores a denied listing',
      "await request.authorize('s3:ListBucket', bucket, null, null, { mode: 'unless-denied' });",
      '',
    ],
    ['a listener outlives its access', 'await context.accessChecks.recheckIfDue();', ''],
  ]),
  ...createMutants('src/model/transaction/change-feed.ts', TESTS, [
    ['a listener sees other buckets', 'if (entry.feed !== feed) continue;', ''],
  ]),
  ...createMutants('src/model/transaction/next-head.ts', TESTS, [
    ['an SSE-C ETag is sent', "content.encryption?.kind === 'sse-c' ? '' : content.etag", 'content.etag'],
    ['SSE-C metadata is sent', "|| added.content.encryption?.kind === 'sse-c'", ''],
  ]),
  ...createMutants('src/model/objects/objects.ts', OUTBOX, [
    ['tagging grows the backlog without bound', 'run(change, queuesEvent)', 'run(change, false)'],
    ['a full backlog blocks a change without an event', 'run(change, queuesEvent)', 'run(change, true)'],
    ['repeated holds grow the backlog without bound', "&& before.legalHold !== 'ON'", ''],
    [
      'repeated deletes grow the backlog without bound',
      "NULL_VERSION_ID))?.kind !== 'object'",
      'NULL_VERSION_ID)) === null',
    ],
    ['repeated ACLs grow the backlog without bound', 'countGrants(acl) <', 'countGrants(acl) <='],
  ]),
  ...createMutants('src/model/jobs/work-sweeper.ts', OUTBOX, [
    ['a slow webhook takes the slots of the others', 'key = `${job}/${subscription}`', 'key = job'],
  ]),
  ...createMutants(`${DIRECTORY}/notification-consumer.ts`, TESTS, [
    ['a missing webhook loses events', "throw new DeliveryError('the target is not defined on this node')", 'return'],
    ['a failed batch starts over', 'if (accepted.size > 0)', 'if (false)'],
  ]),
  ...createMutants('src/documents/collections.ts', TESTS, [
    ['a webhook in use is removed', 'notifications?.map(({ webhook }) => webhook)', '[]'],
  ]),
  ...createMutants(
    'src/documents/collection.ts',
    ['test/unit/documents/collection.test.ts'],
    [['a dry run deletes a record', 'dryRun || !this.#isName(name)', '!this.#isName(name)']],
  ),
  ...createMutants(`${DIRECTORY}/notifications.ts`, SIMULATION, [
    ['rules are acknowledged before every node has them', 'buckets.updateOnAllNodes(', 'buckets.update('],
  ]),
  ...createMutants(`${DIRECTORY}/notification-consumer.ts`, SIMULATION, [
    ['the events of a key are sent in reverse', 'of events.filter(', 'of events.toReversed().filter('],
  ]),
  ...createMutants(`${DIRECTORY}/event-record.ts`, SIMULATION, [
    ['the sequencer does not increase', 'seq.toUpperCase()', "'0'"],
  ]),
  ...createMutants(`${DIRECTORY}/notification-client.ts`, SIMULATION, [
    [
      'an unconfirmed message counts as a delivery',
      'throw error instanceof BrokerError',
      'return error instanceof BrokerError',
    ],
    ['the events of a key share a message ID', '[targetId, key, eventId]', '[targetId, key]'],
    ['an error status counts as a delivery', 'status <= 299', 'true'],
  ]),
  ...createMutants(`${DIRECTORY}/notification-client.ts`, TESTS, [
    ['the token follows a redirect to another origin', 'next?.origin !== url.origin', 'next === null'],
    ['every redirect is followed', 'REPEATING_REDIRECTS.includes(status)', 'true'],
  ]),
  ...createMutants('src/common/domain/targets/webhook.ts', TESTS, [
    ['the password stays in the endpoint', ".replace(URL_CREDENTIALS, '$1')", ''],
    ['credentials silently replace a token', 'authToken === null || !URL_CREDENTIALS.test(endpoint)', 'true'],
  ]),
  ...createMutants(`${DIRECTORY}/delivery-window.ts`, PACING, [
    ['every overdue request frees its slot', 'Math.min(MAX_OVERDUE, this.#overdue.size)', 'this.#overdue.size'],
    ['a stuck event keeps its slot', 'this.#overdue.add(slot);', ''],
    ['the window grows while it is unused', 'MAX_SIZE, demand,', 'MAX_SIZE,'],
  ]),
  ...createMutants(`${DIRECTORY}/delivery-leases.ts`, PACING, [
    ["a node sends a key in another node's lease", 'isTaken = this.#foreignKeys.has(key) ||', 'isTaken ='],
    ['the nodes together flood a slow receiver', 'count >= limit;', 'false;'],
    ['a lease expires during its request', "'webhook-leases', () => this.#publish())", "'webhook-leases', () => null)"],
    ['a lease never expires', 'share.renewedMs) < LEASE_MS', 'share.renewedMs) < Infinity'],
  ]),
  ...createMutants(`${DIRECTORY}/webhook-pacer.ts`, PACING, [
    ['an overdue request takes no lease', 'this.#leases.hold(key);', ''],
    ['an old backlog takes no lease', 'sinceMs < BACKLOG_AGE_MS', 'sinceMs < Infinity'],
    ['one node sends a key twice', 'if (this.#active.has(name)) return false;', ''],
    ['retries of hung keys fill the window', 'this.#hung.has(name) ?', 'false ?'],
  ]),
];
