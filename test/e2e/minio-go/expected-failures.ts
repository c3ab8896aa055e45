/**
 * Tests of minio-go 7.3 that assert MinIO behavior where AWS differs. A failure is expected only if the test's output
 * matches the `output` pattern, so a listed test that fails for another reason is still reported.
 */
export const EXPECTED_FAILURES: Readonly<Record<string, { readonly output: RegExp; readonly reason: string }>> = {
  testGetObjectACLContext: {
    output: /expected "private" but got"public-read-write"/,
    reason: 'MinIO reports every ACL as private; AWS returns the ACL that was set.',
  },
  testGetObjectAttributesErrorCases: {
    output: /expected NoSuchVersion but got InvalidArgument/,
    reason: "The test sends a UUID, which is MinIO's version ID format; AWS rejects it as malformed too.",
  },
  testListMultipartUpload: {
    output: /^ListMultipartUploads-(?:prefix|marker) failed "want/,
    reason:
      'MinIO omits Owner, Initiator and StorageClass and ignores key-marker; AWS returns those fields and honors ' +
      'key-marker.',
  },
  testPresignedPostPolicyEmptyFileName: {
    output: /POST requires exactly one file upload per request/,
    reason: 'For a form without a file field, MinIO returns MalformedPOSTRequest and AWS returns InvalidArgument.',
  },
};
