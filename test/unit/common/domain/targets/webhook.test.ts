import { expect, test } from '@jest/globals';
import { webhookDefinitionSchema } from '../../../../../src/common/domain/targets/webhook.ts';
import { ORDINARY_URLS, URLS_WITH_UNENCODED_PASSWORD } from '../../../../support/webhook-urls.ts';

test.each(ORDINARY_URLS)('%s has no credentials', (endpoint) => {
  expect(webhookDefinitionSchema.parse({ name: 'hook', endpoint })).toMatchObject({ endpoint, authToken: null });
});

test.each(URLS_WITH_UNENCODED_PASSWORD)('%s is rejected, but not quoted', (endpoint) => {
  const { error } = webhookDefinitionSchema.safeParse({ name: 'hook', endpoint });
  expect(error?.message).toContain('percent-encode');
  expect(error?.message).not.toContain('hunter2');
});
