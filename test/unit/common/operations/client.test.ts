import { expect, test } from '@jest/globals';
import { ApiClient } from '../../../../src/common/operations/client.ts';
import { PreviewMembershipChange } from '../../../../src/common/operations/cluster.ts';
import { DeleteWebhook, TestWebhook } from '../../../../src/common/operations/configuration.ts';
import { ListUsers, UpdateUser } from '../../../../src/common/operations/identities.ts';
import { DeleteObject } from '../../../../src/common/operations/objects.ts';
import type { EncodedRequest, Operation } from '../../../../src/common/operations/operation.ts';

class RecordingClient extends ApiClient {
  readonly requests: string[] = [];
  readonly responses: unknown[] = [];

  protected send({ port }: Operation, { method, target, body }: EncodedRequest): Promise<unknown> {
    this.requests.push([port, method, target, ...(body === undefined ? [] : [JSON.stringify(body)])].join(' '));
    return Promise.resolve(this.responses.shift());
  }
}

test('builds each request from its declaration', async () => {
  const api = new RecordingClient();
  await api.call(DeleteWebhook, { webhook: 'a/b?c#', dryRun: true });
  await api.call(DeleteWebhook, { webhook: 'a', dryRun: false });
  await api.call(TestWebhook, { webhook: 'a' });
  await api.call(UpdateUser, { targetUser: 'a', body: { isDisabled: false } });
  await api.call(DeleteObject, { name: 'a/b c%2F?#ä..' });
  await api.call(PreviewMembershipChange, { add: '' });
  expect(api.requests).toEqual([
    'gateway DELETE /v1/webhooks/a%2Fb%3Fc%23?dryRun=true',
    'gateway DELETE /v1/webhooks/a',
    'gateway POST /v1/webhooks/a/test {}',
    'gateway PATCH /v1/users/a {"isDisabled":false}',
    'gateway DELETE /v1/objects/a/b%20c%252F%3F%23%C3%A4..',
    'admin GET /v1/ring/preview?add=',
  ]);
});

test('follows the cursors of a listing', async () => {
  const api = new RecordingClient();
  api.responses.push({ users: [], cursor: 'a&b' }, { users: [], cursor: null });
  expect(await api.listPages(ListUsers, 2)).toHaveLength(2);
  expect(api.requests).toEqual(['gateway GET /v1/users?limit=2', 'gateway GET /v1/users?limit=2&cursor=a%26b']);
});
