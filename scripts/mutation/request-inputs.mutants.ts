import { createMutants, type Mutant } from './mutant.ts';

const V1_TESTS = ['test/integration/v1/v1-s3-inputs.test.ts'];
const PROTECTION_TESTS = ['test/integration/s3/s3-protection-headers.test.ts'];

/** Bugs by which a request would succeed without what it asks for, or act on another object than it names. */
export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/api/v1/objects/object-routes.ts', V1_TESTS, [
    ['inputs: /v1 objects ignore S3 headers', 'checkS3Headers(context.req)', 'null'],
  ]),
  ...createMutants('src/api/http/routing/dispatcher.ts', V1_TESTS, [
    ['inputs: JSON operations ignore S3 headers', 'checkS3Headers(req) ??', ''],
    ['inputs: JSON operations ignore preconditions', '?? checkPreconditions(operation, req.headers)', ''],
  ]),
  ...createMutants('src/api/v1/objects/form-upload.ts', V1_TESTS, [
    ['inputs: a /v1 form skips S3 fields', 'checkFormField(part.headers)', 'null'],
    ['inputs: a /v1 form ignores part headers', 'checkFileHeaders(file.headers) ??', ''],
  ]),
  ...createMutants('src/api/s3/operation-inputs.ts', PROTECTION_TESTS, [
    ['inputs: a misspelled protection is ignored', 'isProtectionHeader(input) &&', 'false &&'],
  ]),
  ...createMutants('src/api/s3/operations/post-object.ts', PROTECTION_TESTS, [
    [
      'inputs: POST Object ignores protection in headers',
      'rejectDroppedProtection(ignored,',
      'rejectDroppedProtection([],',
    ],
    ['inputs: POST Object ignores protection after the file', 'await finish();', ''],
  ]),
  ...createMutants('src/api/s3/multipart-request.ts', PROTECTION_TESTS, [
    ['inputs: a multipart upload ignores late protection', '!(name in headers)', 'false'],
  ]),
  ...createMutants(
    'src/api/s3/minio-copy-source.ts',
    ['test/integration/s3/minio-copy-source.test.ts'],
    [['inputs: a plus sign in a copy source names another object', "path.replaceAll('+', '%2B')", 'path']],
  ),
  ...createMutants(
    'src/services/bucket-replication/copy-fields.ts',
    ['test/integration/services/lossy-targets.test.ts'],
    [
      ['inputs: a restore stores invalid tags', 'findTagProblem(tags)', 'null'],
      ['inputs: a restore stores oversized metadata', 'findMetadataProblem(user)', 'null'],
    ],
  ),
];
