/**
 * Stored documents that deny everything in place of a policy that was lost or could not be imported. An OpenID claim
 * skips a name that no policy has, and so would keep its other policies without this one's Deny statements.
 */
export const PLACEHOLDER_POLICIES = { lost: formatDenial('RecordLost'), notImported: formatDenial('NotImported') };

export function isPlaceholderPolicy({ document }: { readonly document: string }): boolean {
  return Object.values(PLACEHOLDER_POLICIES).includes(document);
}

function formatDenial(Sid: string): string {
  const statement = { Sid, Effect: 'Deny', Action: ['*'], Resource: ['*'] };
  return JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
}
