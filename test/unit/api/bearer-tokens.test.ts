import { createHash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { parseBearerTokens, findTokenKey } from '../../../src/api/http/bearer-tokens.ts';
import { decide } from '../../../src/model/access/decision.ts';
import { parseStoredPolicy } from '../../../src/model/access/policy.ts';
import { ANONYMOUS, ROOT_USER } from '../../../src/model/access/principal.ts';

const TOKEN = 'k3vQz8LmXw2RtB7n';

function getParseError(text: string): string {
  try {
    parseBearerTokens(text);
  } catch (error) {
    expect(error).toMatchObject({ code: 'DHT_ERR_SETTING_INVALID' });
    return (error as Error).message;
  }
  return 'accepted';
}

describe('parseBearerTokens', () => {
  test('returns names and digests without exposing the tokens', () => {
    const tokens = parseBearerTokens(`anna:${TOKEN}\r\n\n  bert : ${TOKEN}.~+/-_==\n`);
    expect(tokens).toMatchObject([
      { name: 'anna', digest: createHash('sha256').update(TOKEN).digest() },
      { name: 'bert', digest: createHash('sha256').update(`${TOKEN}.~+/-_==`).digest() },
    ]);
    expect(JSON.stringify(tokens)).not.toContain(TOKEN);
  });

  test('maps tokens to S3 access keys, and gives the admin role only to the token named "first"', () => {
    const tokens = parseBearerTokens(`first:${TOKEN}1\nanna:${TOKEN}2`);
    expect(findTokenKey('first', tokens)).toMatchObject({
      secret: `${TOKEN}1`,
      user: { name: 'first', roles: ['admin'] },
    });
    expect(findTokenKey('anna', tokens)).toMatchObject({
      secret: `${TOKEN}2`,
      user: { name: 'anna', roles: ['viewer'] },
    });
    expect(findTokenKey('bert', tokens)).toBeNull();
  });

  test.each([
    ['web', 'web', 'granted'],
    ['web', ROOT_USER, 'denied'],
    [ROOT_USER, ROOT_USER, 'denied'],
    ['anonymous', 'anonymous', 'denied'],
    ['operator', 'operator', 'denied'],
  ])('the token "%s" removing a Deny from a bucket of %s is %s', (name, owner, kind) => {
    const deny = { Effect: 'Deny', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::photos' };
    const policy = parseStoredPolicy(JSON.stringify({ Statement: [deny] }), 'photos');
    const decision = decide({
      principal: findTokenKey(name, parseBearerTokens(`${name}:${TOKEN}`))?.user ?? ANONYMOUS,
      action: 's3:DeleteBucketPolicy',
      bucket: 'photos',
      key: null,
      settings: { owner, acl: [], policy, publicAccessBlock: null, hasAcls: true, isVersioned: false },
      conditionValues: () => [],
    });
    expect(decision.kind).toBe(kind);
  });

  test('allows several tokens for one name', () => {
    expect(parseBearerTokens(`a:${TOKEN}1\na:${TOKEN}2`).map(({ name }) => name)).toEqual(['a', 'a']);
  });

  test.each([
    ['', 'no token'],
    ['\n \n', 'no token'],
    [TOKEN, 'line 1: expected name:token'],
    [`a:${TOKEN}\n:${TOKEN}x`, 'line 2: expected name:token'],
    [`a b:${TOKEN}`, 'line 1: expected name:token'],
    [`a:${TOKEN.slice(1)}`, 'line 1: the token of a has 15 characters, expected 16 to 512'],
    [`a:${'x'.repeat(513)}`, 'has 513 characters'],
    [`a:${TOKEN} x`, 'characters other than'],
    [`a:${TOKEN}:x`, 'characters other than'],
    [`a:${TOKEN}ä`, 'characters other than'],
    [`a:${TOKEN}\nb:passwordpassword`, 'line 2: the token of b is too weak; generate one with: openssl rand -hex 32'],
    [`a:${TOKEN}\nb:${TOKEN}`, 'line 2: the token of b is a duplicate'],
    [Array.from({ length: 1001 }, (_, i) => `a:${TOKEN}${i}`).join('\n'), 'has 1001 tokens'],
  ])('rejects %j without revealing a token', (text, message) => {
    expect(getParseError(text)).toContain(message);
    expect(getParseError(text)).not.toContain(TOKEN.slice(1));
  });
});
