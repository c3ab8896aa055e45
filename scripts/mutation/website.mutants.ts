import { createMutants, type Mutant } from './mutant.ts';

const TESTS = ['test/integration/s3/website.test.ts'];
const SIMULATION = ['test/simulation/cluster/model/website.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/api/website/website-routes.ts', TESTS, [
    ["a website has the gateway's trust", 'defersAuthentication: true', 'defersAuthentication: false'],
    ['an ACL publishes a website', 'hasAcls: { value: false }', 'hasAcls: { value: true }'],
    ['an error document needs no Allow', 'authorize(query,', "authorize({ ...query, mode: 'unless-denied' },"],
    ['a website serves SSE-KMS objects', "object.version.content.encryption?.kind === 'sse-kms'", 'false'],
  ]),
  ...createMutants('src/api/website/website-routes.ts', SIMULATION, [
    [
      'a website outlives its policy',
      'await service.store.buckets.find(bucketName)',
      '(service.store.buckets.findLastKnown(bucketName) ?? (await service.store.buckets.find(bucketName)))',
    ],
  ]),
  ...createMutants('src/api/website/redirects.ts', TESTS, [
    ['a visitor chooses the host of a redirect', "path.replace(/^\\//, '%2F')", 'path'],
    ["a visitor leaves a redirect's prefix", "rawPath.replace(DOT_SEGMENT_SLASH, '%2F')", 'rawPath'],
  ]),
  ...createMutants('src/api/website/website-app.ts', TESTS, [
    ["the console has a website's name", 'findWebsiteDomain(getRequestHost(req), domains) === null', 'true'],
  ]),
  ...createMutants('src/common/domain/http/website-hosts.ts', TESTS, [
    ["a website has the console's name", 'reserved.some((pattern) => matchesHost(host, pattern))', 'false'],
  ]),
];
