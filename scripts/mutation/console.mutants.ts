import { createPermissionMutants, type Mutant } from './mutant.ts';

const tests = ['test/integration/browser/console.test.ts'];
const SESSIONS = { file: 'src/api/console/sessions.ts', tests };
const APP = { file: 'src/api/console/console-app.ts', tests };

export const MUTANTS: readonly Mutant[] = [
  ...createPermissionMutants('cluster', [
    ['a viewer can list the replicated buckets', 'GetReplicationLag', 'viewer'],
    ['a viewer can list the webhooks with a backlog', 'GetWebhookLag', 'viewer'],
  ]),
  {
    file: 'src/maintenance/fsck/results.ts',
    tests: ['test/unit/maintenance/fsck/results.test.ts'],
    name: 'a shallow check clears the damage that a deep check found',
    from: '(isDeep || !damage.isDeep) &&',
    to: '',
  },
  {
    ...SESSIONS,
    name: 'revoked sessions are accepted',
    from: 'sessions.some(({ id }) => id === session.id)',
    to: 'false',
  },
  {
    ...SESSIONS,
    name: 'pruning the revocation list makes a revoked session valid again',
    from: 'session.expiresMs <= revokedThroughMs ||',
    to: '',
  },
  {
    ...SESSIONS,
    name: 'unexpired revocations are deleted',
    from: 'if (lastExpiryMs + RETENTION_MS > clusterTime.getConfirmed()) continue;',
    to: '',
  },
  {
    ...SESSIONS,
    name: 'recreating an access key makes its old sessions valid again',
    from: "key.createdMs ?? ''",
    to: "''",
  },
  {
    ...APP,
    file: 'src/api/s3/s3-routes.ts',
    name: 'bucket CORS rules apply to the console',
    from: 'if (!getContext(req).isConsole) ',
    to: '',
  },
  { ...APP, name: 'object URLs reach the /v1 API', from: '!isBucketName(bucket) ||', to: '' },
  {
    file: 'src/api/console/share-links.ts',
    tests,
    name: 'share links keep dot segments',
    from: '${encodeKeyPath(object.key)}',
    to: "${object.key.split('/').map(encodeURIComponent).join('/')}",
  },
];
